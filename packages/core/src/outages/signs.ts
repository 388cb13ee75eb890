/**
 * What an error says about a service:
 * - `down` and `rate-limit`: it takes no requests for now.
 * - `unclear`: the service has failed, or the request has. The request may have taken effect.
 * - `bad-request`: it works, and has refused this request.
 */
export type Meaning = "down" | "rate-limit" | "unclear" | "bad-request";

/** A field matches one of the listed values, a pattern, or with `true` any value. */
type Expected = readonly (string | number)[] | RegExp | true;

/**
 * The fields of an error by their paths, all of which must match. `*` is any member of a list.
 * `status` and `headers` are those of the HTTP response, wherever the client keeps them.
 */
export type Sign = readonly [Meaning, Readonly<Record<string, Expected>>];

const AWS_THROTTLING =
  /^\w*Throttl\w*|^(ProvisionedThroughputExceededException|RequestLimitExceeded|BandwidthLimitExceeded|TooManyRequestsException|SlowDown)$/;
const GOOGLE_LIMITS = [
  "rateLimitExceeded",
  "userRateLimitExceeded",
  "sharingRateLimitExceeded",
  "dailyLimitExceeded",
];
const UNREACHED = [
  "ECONNREFUSED",
  "ENOTFOUND",
  "EAI_AGAIN",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "UND_ERR_CONNECT_TIMEOUT",
];
const SMTP_TEMPORARY = Array.from({ length: 100 }, (_, n) => 400 + n);
/** undici reports a canceled stream and a GOAWAY as `UND_ERR_INFO`, and passes Node's errors on. */
const HTTP2_BROKEN =
  /^(UND_ERR_INFO|ERR_HTTP2_(ERROR|STREAM_ERROR|STREAM_CANCEL|SESSION_ERROR|GOAWAY_SESSION|INVALID_SESSION))$/;

/** The paths at which clients keep the error, or the response, that has caused their own error. */
export const WRAPPED = [
  "cause",
  "detail", // Stripe
  "original", // Slack and Sequelize
  "originalError", // Supabase's storage
  "errorResponse", // MongoDB's bulk writes
  "meta.driverAdapterError", // Prisma
  "response",
  "errors.*",
];

/** The errors of other clients. The first row that matches counts, and none reads a `message`. */
// oxfmt-ignore
export const SIGNS: readonly Sign[] = [
  // MySQL stops, and MongoDB elects another primary.
  ["down",        { code: ["ER_SERVER_SHUTDOWN"] }],
  ["down",        { codeName: ["NotWritablePrimary", "NotPrimaryNoSecondaryOk", "NotPrimaryOrSecondary", "ShutdownInProgress"] }],
  // Each 4xx of SMTP asks the client to send the mail again later (RFC 5321, 4.2.1), and Amazon SES
  // throttles with 454. The first two rows are Nodemailer's, and the third is the Python package's.
  ["rate-limit",  { responseCode: [454], code: ["EMESSAGE"] }],
  ["down",        { responseCode: SMTP_TEMPORARY, command: true }],
  ["down",        { code: /^SMTP 4\d\d$/ }],
  // HTTP. 529 is Anthropic's overload. 521 to 523 and 530 are Cloudflare's, which reaches no origin.
  ["rate-limit",  { status: [429] }],
  ["down",        { status: [502, 503, 521, 522, 523, 529, 530] }],
  // GitHub, over REST and GraphQL
  ["rate-limit",  { status: [403], "headers.x-ratelimit-remaining": ["0"] }],
  ["rate-limit",  { status: [403], "headers.retry-after": true }],
  ["rate-limit",  { status: [403], "headers.retry-after-ms": true }],
  ["rate-limit",  { status: [403], "response.data.documentation_url": /secondary-rate-limits/ }],
  ["rate-limit",  { name: ["GraphqlResponseError"], "errors.*.type": ["RATE_LIMITED"] }],
  // Google
  ["rate-limit",  { status: [403], "response.data.error.errors.*.reason": GOOGLE_LIMITS }],
  // AWS, many of whose services throttle with a 400
  ["rate-limit",  { name: AWS_THROTTLING, $metadata: true }],
  // gRPC: RESOURCE_EXHAUSTED, which also refuses a message that is too large, and UNAVAILABLE
  ["bad-request", { code: [8], metadata: true, details: /larger than max/ }],
  ["rate-limit",  { code: [8], metadata: true }],
  ["down",        { code: [14], metadata: true }],
  // Slack
  ["rate-limit",  { code: ["slack_webapi_rate_limited_error"] }],
  ["rate-limit",  { "data.error": ["ratelimited"], code: ["slack_webapi_platform_error"] }],
  ["down",        { "data.error": ["service_unavailable"], code: ["slack_webapi_platform_error"] }],
  // SendGrid has the status in `code`.
  ["rate-limit",  { code: [429], "response.headers": true }],
  ["down",        { code: [502, 503], "response.headers": true }],
  // Anthropic, inside a stream that has begun with a 200
  ["down",        { "error.error.type": ["overloaded_error"] }],
  ["rate-limit",  { "error.error.type": ["rate_limit_error"] }],
  // PostgreSQL starts, stops or has too many connections. MySQL has too many connections.
  ["down",        { code: ["57P03", "53300"], severity: true }],
  ["down",        { code: ["ER_CON_COUNT_ERROR", "ER_TOO_MANY_USER_CONNECTIONS"] }],
  // Prisma reaches no database, or one that has too many connections.
  ["down",        { code: ["P1001", "P2037"], clientVersion: true }],
  ["down",        { errorCode: ["P1001", "P2037"], clientVersion: true }],
  ["down",        { "cause.kind": ["DatabaseNotReachable", "TooManyConnections"], name: ["DriverAdapterError"] }],
  // MongoDB's driver finds no server.
  ["down",        { name: ["MongoServerSelectionError"] }],
  // ioredis has failed to connect too often.
  ["down",        { name: ["MaxRetriesPerRequestError"] }],
  // Elasticsearch's client drops the socket's error, so a reset connection looks the same.
  ["down",        { name: ["ConnectionError", "NoLivingConnectionsError"], "meta.statusCode": [0] }],
  // Supabase's PostgREST answers these with a 503.
  ["down",        { code: ["PGRST000", "PGRST001", "PGRST002"] }],
  // Its client copies the socket's code into `details`. Its client of Auth drops that code.
  ["down",        { details: new RegExp(UNREACHED.join("|")), code: [""] }],
  ["down",        { name: ["AuthRetryableFetchError"], status: [0] }],
  // Its client of functions keeps the failure of `fetch`, or the response, in `context`.
  ["down",        { "context.cause.code": UNREACHED, name: ["FunctionsFetchError"] }],
  ["down",        { "context.status": [502, 503], name: ["FunctionsHttpError", "FunctionsRelayError"] }],
  ["rate-limit",  { "context.status": [429], name: ["FunctionsHttpError", "FunctionsRelayError"] }],
  // Nodemailer could not connect.
  ["down",        { code: ["ESOCKET"], syscall: ["connect"] }],
  ["down",        { timeoutType: ["CONNECT_TIMEOUT", "GREETING_TIMEOUT"], command: ["CONN"] }],
  ["down",        { code: ["EDNS"], command: ["CONN"] }],
  // Node.js and undici could not connect.
  ["down",        { code: UNREACHED }],
  ["down",        { code: ["ETIMEDOUT"], syscall: ["connect"] }],
  // An HTTP/2 server has refused the stream before it began the request (RFC 9113, 8.7).
  ["down",        { code: ["ERR_HTTP2_STREAM_ERROR"], http2ErrorCode: [7] }],
  // Python's httpx or requests could not connect, in a forwarded handler.
  ["down",        { name: ["ConnectTimeout"] }],

  // Errors of a server. 520 and 524 are Cloudflare's 500 and 504.
  ["unclear",     { status: [500, 504, 520, 524] }],
  ["unclear",     { code: [4, 13], metadata: true }], // gRPC's DEADLINE_EXCEEDED and INTERNAL
  ["unclear",     { "error.error.type": ["api_error"] }], // Anthropic's 500 inside a stream
  ["unclear",     { type: ["StripeAPIError"] }], // also an answer that is not JSON, whose status Stripe drops
  // Broken connections. PostgreSQL ends them with 57P01 when it stops.
  ["unclear",     { code: ["ECONNRESET", "EPIPE", "UND_ERR_SOCKET", "UND_ERR_RES_CONTENT_LENGTH_MISMATCH", "57P01"] }],
  ["unclear",     { code: HTTP2_BROKEN }],
  ["unclear",     { code: ["ECONNECTION"], command: ["CONN"] }], // Nodemailer
  ["unclear",     { code: ["ESOCKET"], syscall: ["read", "write"] }],
  ["unclear",     { name: ["RemoteProtocolError", "SMTPServerDisconnected"] }], // Python's httpx and smtplib
  ["unclear",     { "cause.kind": ["ConnectionClosed", "SocketTimeout"], name: ["DriverAdapterError"] }],
  ["unclear",     { status: [0], "cause.code": [""] }], // any other request of Supabase without a response
  // Timeouts: of sockets, axios and undici, of `AbortSignal`, of OpenAI and Anthropic, and of an attempt
  ["unclear",     { code: ["ETIMEDOUT", "ECONNABORTED", "UND_ERR_HEADERS_TIMEOUT", "UND_ERR_BODY_TIMEOUT"] }],
  ["unclear",     { name: ["TimeoutError"] }],
  ["unclear",     { "constructor.name": ["APIConnectionTimeoutError"] }],
  ["unclear",     { name: ["MeshError"], code: ["TIMEOUT"] }],

  ["bad-request", { status: [400, 413, 422] }],
];
