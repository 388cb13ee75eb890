import { expect, test } from "vitest";
import { parseBody } from "./body.ts";

const FORM = "application/x-www-form-urlencoded";
const read = (text: string, encoding: BufferEncoding, type: string) =>
  parseBody(Buffer.from(text, encoding), new Headers({ "content-type": type }));

test.each([
  ['{"city":"Köln"}', "application/json"],
  ['{"city":"Köln"}', FORM], // curl's default type
  ["city=Köln", FORM],
])("%s as %s is read in UTF-8, and refused in another encoding", async (text, type) => {
  expect(await read(text, "utf8", type)).toEqual({ city: "Köln" });
  await expect(read(text, "latin1", type)).rejects.toThrow("not in UTF-8");
});

test("a multipart form may hold a binary file", async () => {
  const head = 'content-disposition: form-data; name="scan"; filename="a.jpg"';
  const form = `--b\r\n${head}\r\n\r\nÿØ\0\r\n--b--\r\n`;
  const body = await read(form, "latin1", "multipart/form-data; boundary=b");
  expect((body as { scan: File }).scan.size).toBe(3);
});
