import type { ServerResponse } from "node:http";
import { quote } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import { writeError, type Received } from "./exchange.ts";

/** So many of the largest bodies may be on their way at a time. */
const ARRIVING_BODIES = 128;
/** Bodies up to this size are taken even then, so that slow uploads do not stop ordinary calls. */
const SMALL_BYTES = 8_192;

/** Receives bodies, in bounded memory. */
export class Bodies {
  readonly #most: number;
  #arriving = 0;

  constructor(most: number) {
    this.#most = most;
  }

  /** Calls `then` once the body is there, or refuses it. What is refused is read and dropped, so that its sender hears why. */
  receive(request: Received, response: ServerResponse, then: () => void): void {
    const {
      "content-length": length,
      "content-encoding": encoding = "identity",
      expect,
    } = request.headers;
    if (length === undefined && request.headers["transfer-encoding"] === undefined) return then();
    if (Number(length) > this.#most) throw this.#tooLarge();
    if (encoding !== "identity") {
      const text = `Send the body as it is, not with the Content-Encoding ${quote(encoding)}.`;
      throw new Refusal(415, "INVALID_INPUT", text, { "accept-encoding": "identity" });
    }
    if (expect !== undefined) response.writeContinue();
    let body: Buffer | undefined;
    let size = 0;
    const release = (): void => {
      this.#arriving -= size;
      size = 0;
      body = undefined;
    };
    const take = (chunk: Buffer): void => {
      body = body === undefined ? chunk : appended(body, size, chunk);
      size += chunk.length;
      this.#arriving += chunk.length;
      const crowded = size > SMALL_BYTES && this.#arriving > ARRIVING_BODIES * this.#most;
      if (size <= this.#most && !crowded) return;
      writeError(
        response,
        size > this.#most
          ? this.#tooLarge()
          : new Refusal(503, "OVERLOADED", "Too many large requests are arriving. Try again."),
      );
      request.off("data", take).off("end", end).resume();
      release();
    };
    const end = (): void => {
      request.rawBody = body?.length === size ? body : (body?.subarray(0, size) ?? Buffer.alloc(0));
      release();
      then();
    };
    request.on("data", take).on("end", end).on("close", release);
  }

  #tooLarge(): Refusal {
    return new Refusal(
      413,
      "MESSAGE_TOO_LARGE",
      `A body may have ${this.#most} bytes. Send a reference to what is larger.`,
    );
  }
}

/** One buffer that doubles: a list of chunks would take far more than its bytes if they came one by one. */
function appended(body: Buffer, size: number, chunk: Buffer): Buffer {
  const needed = size + chunk.length;
  const room = needed <= body.length ? body : Buffer.concat([body], Math.max(needed, 2 * size));
  chunk.copy(room, size);
  return room;
}
