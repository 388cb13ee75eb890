import type { ToolCall } from "@plexus/llm";
import { decrypt, encrypt } from "../base/cipher.ts";
import type { Secrets } from "../base/secrets.ts";

const PURPOSE = "tool calls";

/**
 * Encrypts the metadata that a provider expects back with a tool call, such as signed reasoning. The caller carries the metadata between
 * requests, and must not alter it, because it becomes provider options.
 */
export class MetadataSealer {
  readonly #secrets: Pick<Secrets, "key">;
  readonly #owner: string;

  constructor(secrets: Pick<Secrets, "key">, owner: string) {
    this.#secrets = secrets;
    this.#owner = owner;
  }

  async seal(meta: ToolCall["meta"]): Promise<string> {
    return encrypt(await this.#secrets.key(PURPOSE), this.#owner, meta).toString("base64url");
  }

  async open(sealed: string | undefined): Promise<ToolCall["meta"]> {
    if (sealed === undefined) return undefined;
    const key = await this.#secrets.key(PURPOSE);
    try {
      return decrypt(key, this.#owner, Buffer.from(sealed, "base64url")) as ToolCall["meta"];
    } catch {
      return undefined; // a stored conversation may outlive the gateway's secret
    }
  }
}
