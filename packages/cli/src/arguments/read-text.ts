import { constants, createReadStream } from "node:fs";
import { access, stat } from "node:fs/promises";
import { addAbortSignal, type Readable } from "node:stream";
import { MAX_TEXT_BYTES, decodeText, longerThanLimit, splitLines, textDecoder } from "@plexus/core";
import { UsageError } from "../terminal/exit-codes.ts";

const PIECE = 256 * 1024; // bytes
const usage = (message: string) => new UsageError(message);

/** The text of a file that a command reads. Throws a usage error that says why it cannot be read. */
export async function readTextFile(path: string): Promise<string> {
  await assertFile(path);
  return readWhole(createReadStream(path, { highWaterMark: PIECE }), path);
}

/** The text on standard input. */
export function readStandardInput(): Promise<string> {
  return readWhole(process.stdin, "Standard input");
}

async function readWhole(input: AsyncIterable<Buffer>, what: string): Promise<string> {
  const pieces: Buffer[] = [];
  let size = 0;
  for await (const piece of input) {
    if ((size += piece.length) > MAX_TEXT_BYTES) throw tooLong(what, MAX_TEXT_BYTES);
    pieces.push(piece);
  }
  return decodeText(Buffer.concat(pieces), what, usage);
}

/** Ends a stream with a usage error as soon as one of its lines is too long. It makes the stream flow. */
export function limitLines(input: Readable, what: string, most = MAX_TEXT_BYTES): void {
  let size = 0;
  input.on("data", (piece: Buffer) => {
    const end = piece.lastIndexOf("\n");
    size = end < 0 ? size + piece.length : piece.length - end - 1;
    if (size > most) input.destroy(tooLong(`A line of ${what}`, most));
  });
}

function tooLong(what: string, most: number): UsageError {
  return new UsageError(`${longerThanLimit(what, most)}.`);
}

/** Throws a usage error if a file cannot be read. */
export async function assertFile(path: string): Promise<void> {
  try {
    await access(path, constants.R_OK);
    if ((await stat(path)).isDirectory()) throw new Error("it is a folder");
  } catch (error) {
    throw new UsageError(`The file ${path} cannot be read: ${(error as Error).message}.`);
  }
}

/** The lines of a file. Throws a usage error for a line of more than `most` bytes in UTF-8. */
export function linesOf(
  path: string,
  most = MAX_TEXT_BYTES,
): AsyncGenerator<string, void, undefined> {
  return splitLines(piecesOf(path), (line) => tooLong(`Line ${line} of ${path}`, most), most);
}

/** The lines on standard input, as they arrive. */
export function standardInputLines(signal: AbortSignal): AsyncGenerator<string, void, undefined> {
  const pieces = piecesOf("Standard input", addAbortSignal(signal, process.stdin));
  return splitLines(pieces, (line) => tooLong(`Line ${line}`, MAX_TEXT_BYTES), MAX_TEXT_BYTES);
}

async function* piecesOf(path: string, input?: Readable): AsyncGenerator<string, void, undefined> {
  const decode = textDecoder(path, usage);
  for await (const bytes of input ?? createReadStream(path, { highWaterMark: PIECE })) {
    yield decode(bytes as Uint8Array, { stream: true });
  }
  yield decode();
}
