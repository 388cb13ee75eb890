import { MeshError } from "../base/errors.ts";

/** Creates the error for a file that is not UTF-8. */
type Fail = (message: string) => Error;

const invalid: Fail = (message) => new MeshError("INVALID_INPUT", message);

/** The message for a file that cannot be decoded. It begins with `name`. */
export function notUtf8(name: string): string {
  const causes = "It may be in UTF-16 or Windows-1252, or be binary.";
  const remedy = 'Save it as UTF-8: "CSV UTF-8" in Excel, -Encoding utf8 in PowerShell.';
  return `${name} is not in UTF-8. ${causes} ${remedy}`;
}

/** Decodes a user's file as UTF-8, and drops its byte order mark. Throws for other bytes. */
export function decodeText(bytes: Uint8Array, name: string, fail = invalid): string {
  return textDecoder(name, fail)(bytes);
}

/** Like {@link decodeText}, for a file in pieces. Pass `stream` with all but the last piece. */
export function textDecoder(name: string, fail: Fail) {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  return (bytes?: Uint8Array, options?: { stream: boolean }): string => {
    let text: string;
    try {
      text = decoder.decode(bytes, options);
    } catch {
      throw fail(notUtf8(name));
    }
    // UTF-16 without a byte order mark can be valid UTF-8, with a NUL beside each ASCII character.
    if (text.includes("\0")) throw fail(notUtf8(name));
    return text;
  };
}

/** Ends all lines with `\n`, and drops the marks and the Ctrl-Z that `copy a+b` leaves behind. */
export function plainLines(text: string): string {
  return text
    .replaceAll(/\r{1,2}\n|\r/g, "\n")
    .replaceAll(/^\uFEFF+/gm, "")
    .replaceAll("\u001A", "");
}
