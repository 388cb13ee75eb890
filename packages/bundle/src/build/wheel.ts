// Packs packages/python as a wheel, which is a zip, so that building Plexus needs no Python.
import { createHash } from "node:crypto";
import { globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { root } from "./layout.ts";

const source = join(root, "packages", "python");
const WHEEL = "Wheel-Version: 1.0\nGenerator: plexus\nRoot-Is-Purelib: true\nTag: py3-none-any\n";
/** 1 January 1980 in zip's format. With one date for all files, equal sources give equal bytes. */
const DATE = 0x21;

/** Writes the wheel into a folder. */
export function writeWheel(folder: string): void {
  const project = readFileSync(join(source, "pyproject.toml"), "utf8");
  // These fields have one line each, on which TOML is also JSON.
  const read = (name: string): unknown =>
    JSON.parse(new RegExp(`^${name} = (.*)`, "m").exec(project)![1]!);
  const field = (name: string) => read(name) as string;
  // Python writes 1.2.3-rc.1 as 1.2.3rc1.
  const version = field("version").replace(/-([a-z]+)\.?/, "$1");
  const metadata = [
    "Metadata-Version: 2.1",
    `Name: ${field("name")}`,
    `Version: ${version}`,
    `Summary: ${field("description")}`,
    `Requires-Python: ${field("requires-python")}`,
    ...(read("dependencies") as string[]).map((one) => `Requires-Dist: ${one}`),
  ];
  const name = `${field("name").replaceAll("-", "_")}-${version}`;
  const files = new Map<string, Buffer>();
  for (const path of globSync("plexus/**/{*.py,py.typed}", { cwd: source }).toSorted())
    files.set(path.replaceAll("\\", "/"), readFileSync(join(source, path)));
  files.set(`${name}.dist-info/LICENSE`, readFileSync(join(root, "LICENSE")));
  files.set(`${name}.dist-info/METADATA`, Buffer.from(`${metadata.join("\n")}\n`));
  files.set(`${name}.dist-info/WHEEL`, Buffer.from(WHEEL));
  const record = [...files].map(([path, bytes]) => {
    const hash = createHash("sha256").update(bytes).digest("base64url");
    return `${path},sha256=${hash},${bytes.length}\n`;
  });
  const own = `${name}.dist-info/RECORD`;
  files.set(own, Buffer.from(`${record.join("")}${own},,\n`));
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, `${name}-py3-none-any.whl`), zip(files));
}

/** An archive without compression: each file behind its header, then the directory and its end. */
function zip(files: Map<string, Buffer>): Buffer {
  const entries: Buffer[] = [];
  const directory: Buffer[] = [];
  let offset = 0;
  for (const [path, bytes] of files) {
    const name = Buffer.from(path);
    const sizes = u32(crc32(bytes), bytes.length, bytes.length);
    const header = Buffer.concat([u16(20, 0, 0, 0, DATE), sizes, u16(name.length, 0)]);
    const entry = Buffer.concat([u32(0x04034b50), header, name, bytes]);
    entries.push(entry);
    directory.push(u32(0x02014b50), u16(20), header, u16(0, 0, 0), u32(0, offset), name);
    offset += entry.length;
  }
  const list = Buffer.concat(directory);
  const end = [
    u32(0x06054b50),
    u16(0, 0, files.size, files.size),
    u32(list.length, offset),
    u16(0),
  ];
  return Buffer.concat([...entries, list, ...end]);
}

const u16 = (...values: number[]) => Buffer.from(values.flatMap((one) => [one, one >>> 8]));
const u32 = (...values: number[]) => u16(...values.flatMap((one) => [one, one >>> 16]));
