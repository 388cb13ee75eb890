/** The object through which undici, which implements Node's `fetch`, sends requests. Its timeouts can be set per request. */
interface Dispatcher {
  dispatch(options: object, handler: object): boolean;
}

/** The global symbol under which `setGlobalDispatcher` stores the dispatcher that `fetch` uses, such as a program's proxy. */
const GLOBAL = Symbol.for("undici.globalDispatcher.2");

/**
 * `fetch` without its built-in timeouts, for requests that a signal ends. Plain `fetch` gives up after 300 s without headers, and after 300
 * s between two chunks of the body, whatever the caller's timeout (`headersTimeout` and `bodyTimeout`,
 * https://undici.nodejs.org/#/docs/api/Client). Requests still go through the program's own dispatcher.
 * They use HTTP/1.1, so that a lost connection ends only one of them.
 */
export const unlimitedFetch: typeof fetch = (input, init) => {
  void globalThis.Response; // Node loads undici and its dispatcher lazily, when one of its globals is first read
  const own = (globalThis as unknown as Record<symbol, Dispatcher | undefined>)[GLOBAL];
  if (own === undefined) return fetch(input, init);
  const dispatcher: Dispatcher = {
    dispatch: (options, handler) =>
      own.dispatch({ ...options, headersTimeout: 0, bodyTimeout: 0, allowH2: false }, handler),
  };
  return fetch(input, { ...init, dispatcher } as RequestInit);
};
