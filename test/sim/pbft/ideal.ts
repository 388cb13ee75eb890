import type { Notary, Service, Signed } from "@plexus/core/pbft";

export const textOf = (bytes: Uint8Array): string =>
  Reflect.apply(String.fromCharCode, undefined, bytes) as string;

/** Cryptography without cost or flaw: a signature holds for the very object that was signed, and digests never collide. */
export function idealNotaries(): (name: string) => Notary {
  const signed: object[] = [];
  const digests = new Map<string, string>();
  return (name) => ({
    name,
    sign(body) {
      const message = Object.assign({}, body, { from: name, signature: String(signed.length) });
      signed.push(message);
      return message;
    },
    verify: (message) => signed[Number(message.signature)] === message,
    digest(value) {
      const text =
        value instanceof Uint8Array
          ? `bytes ${textOf(value)}`
          : value.map((one) => (typeof one === "string" ? one : named(one))).join();
      if (!digests.has(text)) digests.set(text, `d${digests.size}`);
      return digests.get(text)!;
    },
  });

  function named(message: Signed): string {
    return signed[Number(message.signature)] === message
      ? message.signature
      : JSON.stringify(message);
  }
}

/** Its state is all that it has executed, a letter for each operation; so is each result. */
export class History implements Service {
  text = "";

  execute(operation: Uint8Array): Uint8Array {
    this.text += textOf(operation);
    return this.snapshot();
  }

  snapshot(): Uint8Array {
    return Buffer.from(this.text, "latin1");
  }

  restore(snapshot: Uint8Array): void {
    this.text = textOf(snapshot);
  }
}
