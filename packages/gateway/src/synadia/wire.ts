export const VERSION = "0.3";
export const SERVICE = "agents";
export const ERROR_CODE = "Nats-Service-Error-Code";
export const ERROR_TEXT = "Nats-Service-Error";
export const EMPTY = new Uint8Array();

export const encode = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** Undefined for what is no JSON. */
export function decode(data: Uint8Array): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(data));
  } catch {
    return undefined;
  }
}

/** Whether the gateway publishes to a subject that the other side names: never to the broker's own, such as `$JS.API.…`. */
export function isOrdinary(subject: string | undefined): subject is string {
  return subject !== undefined && subject.length <= 512 && /^[\w-]+(\.[\w=+/@:-]+)*$/.test(subject);
}
