import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { assertReplaceable, generateMesh, sendersWarning } from "./generated-mesh.ts";

const COMMAND = ["python3", "my desk.py"];
const schema = { type: "object" };
const topics = { "orders.{shop}": { schema, durable: true }, live: { schema } };
const plain = { protocol: 2, agent: "desk", capabilities: { ping: {} }, topics };
const acme = { signature: "standard", secretEnv: "ACME_SECRET", events: { "*": "orders.{shop}" } };
const described = (change = {}) => ({ ...plain, senders: { acme: { ...acme, ...change } } });
const generated = (description: unknown) => generateMesh("mesh.ts", "desk", COMMAND, description);

function fileWith(text: string): string {
  const folder = mkdtempSync(join(tmpdir(), "plexus-mesh-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "mesh.ts"), text);
  return join(folder, "mesh.ts");
}

const warning = (text: string, description: unknown, listed: string[]) =>
  sendersWarning(fileWith(text), COMMAND, description, listed);

test("a service without senders gets a file with only its command", () => {
  expect(generated(plain)).toContain("--describe mesh.ts -- python3 'my desk.py'\n");
  expect(generated(plain)).not.toContain("gateway");
});

test("a generated file is replaced after formatting, but not after an edit or for another agent", () => {
  const text = generated(described());
  const formatted = text.replaceAll('"', "'").replaceAll("\n", "\r\n");
  expect(() => assertReplaceable(fileWith(formatted), "desk")).not.toThrow();
  const edited = text.replace("command:", "replicas: 2, command:");
  expect(() => assertReplaceable(fileWith(edited), "desk")).toThrow("changed by hand");
  expect(() => assertReplaceable(fileWith(text), "till")).toThrow("generated for agent desk");
});

test("a host warns only if the mesh file lacks what the service says of its senders", () => {
  const text = generated(described());
  expect(warning(text, described(), ["acme"])).toBeUndefined();
  expect(warning(text, plain, ["acme"])).toContain("Run: plexus run desk");
  expect(warning("export default {}", described(), ["acme"])).toBeUndefined();
  expect(warning("export default {}", described(), [])).toContain("sender acme");
});

test.each([
  [{ secretEnv: "whsec_c2VjcmV0" }, /^(?!.*whsec).*name of a variable/],
  [{ secretEnv: "C0FFEE" }, /^(?!.*C0FFEE).*name of a variable/],
  [{ signature: "shopify" }, /senders.acme.signature/],
  [{ tenant: "acme" }, /per_tenant must name the \{parameter\} of topic orders/],
  [{ tenant: "acme", perTenant: "company" }, /per_tenant must name/],
  [{ perTenant: "shop" }, /per_tenant needs a tenant/],
  [{ events: { "*": "live" } }, /topic live must be durable/],
  [{ events: { "*": "missing" } }, /"missing", but does not declare it/],
])("a sender with %o is refused", (change, problem) => {
  vi.stubEnv("ACME_SECRET", "C0FFEE");
  expect(() => generated(described(change))).toThrow(problem);
});
