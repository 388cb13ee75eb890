const HIDDEN = "[hidden]";

type Replacement = string | ((whole: string, group: string) => string);

/**
 * Patterns of recognizable secrets. A provider may echo the request in an error, and a gateway may
 * echo its upstream's key. A pattern that can fail must stop reading after a fixed length or at its
 * own next prefix, or a text that repeats the prefix takes quadratic time.
 */
const SECRETS: readonly (readonly [RegExp, Replacement])[] = [
  [/\b([a-z][a-z0-9+.-]{0,20}:\/\/)[^\s/"'<>]+@/gi, `$1${HIDDEN}@`], // user and password in an address
  [/\b(bearer|basic)\s+(?=[a-z]*[^a-z\s])[\w~+/.=-]{8,}/gi, `$1 ${HIDDEN}`],
  [/\beyJ(?:(?!-eyJ)[\w-]){8,}\.[\w-]{8,}(?:\.[\w-]*)?/g, HIDDEN], // JSON Web Token
  [/\bS[ACNOUX][A-Z2-7]{56}\b/g, HIDDEN], // seed of a NATS nkey
  [/(?<![A-Za-z0-9])px[akr]_[\w-]{20,}/g, HIDDEN], // Plexus's own: session and refresh tokens, keys of gateways
  [/(?<![A-Za-z0-9])(?:pxd|whsec)_[\w+/.=~-]{20,}/g, HIDDEN], // tokens of ANP's callers, secrets of webhooks
  [/-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]*(?:-----END [A-Z ]*PRIVATE KEY-----)?/g, HIDDEN],
  // Providers' API keys have known prefixes. A digit or a long run of letters distinguishes them from snake_case names.
  [
    /\b(?:sk|pk|rk|gsk|csk|xai|pplx|fw|hf|nvapi|r8|tgp|key|gh[pos]|github_pat|xox[abps])[-_]([\w*-]{12,})/g,
    (whole, rest) => (/\d|[a-z]{16}/.test(rest) ? HIDDEN : whole),
  ],
  [/\b(?:AIza[\w-]{12,}|ya29[\w.-]{12,}|AKIA[A-Z0-9]{16})/g, HIDDEN],
  [
    /\b((?:\w+[-_])?(?:api[-_]?key|token|secret|password|passwd|pwd|signature)=)[^\s&"',;]+/gi,
    `$1${HIDDEN}`,
  ],
  [/([?&](?:key|sig|code)=)[^\s&"',;]+/gi, `$1${HIDDEN}`],
  [
    /\b((?:api[-_ ]?key|(?:access|auth)[-_ ]?token|subscription[-_ ]key|secret|password)["']?\s*:\s*["']?)(?=[^\s"']{0,100}(?:\d|[a-z]{16}))[^\s"'&,;)}]{8,}/gi,
    `$1${HIDDEN}`,
  ],
];

/** Redacts the passwords, tokens and keys in a text that can be recognized by their format. */
export function withoutSecrets(text: string): string {
  let clean = text;
  for (const [pattern, instead] of SECRETS) clean = clean.replace(pattern, instead as string); // no overload takes the union
  return clean;
}
