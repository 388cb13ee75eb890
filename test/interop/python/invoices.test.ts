import { cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startBroker } from "@plexus/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import { EXAMPLE, LINES, amountOf, invoiceOf, openOffice } from "../../chaos/python/office.ts";
import { plexus } from "../../support/cli.ts";
import { PACKAGE, PYTHON_ENV, noPython } from "../../support/python.ts";

const PATIENTLY = { timeout: 90_000, interval: 100 };
const read = (file: string) => readFileSync(join(EXAMPLE, file), "utf8");

test("the invoice example has at most 70 lines of Python", () => {
  expect(read("desk.py").trimEnd().split("\n").length).toBeLessThanOrEqual(70);
});

test.skipIf(noPython)(
  "the invoice example's mesh file is the generated one",
  { timeout: 240_000 },
  async () => {
    const cwd = mkdtempSync(join(tmpdir(), "plexus-invoices-"));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    cpSync(join(EXAMPLE, "desk.py"), join(cwd, "desk.py"));
    const env = { ...PYTHON_ENV, PYTHONPATH: PACKAGE, ACME_SECRET: "whsec_c2VjcmV0" };
    const words = "run desk --describe mesh.ts -- python3 desk.py".split(" ");
    expect(await plexus(words, { cwd, env, alone: true })).toMatchObject({ code: 0 });
    expect(readFileSync(join(cwd, "mesh.ts"), "utf8")).toBe(read("mesh.ts"));
  },
);

test.skipIf(noPython)(
  "the invoice example pays what a person has approved, and keeps the tenants apart",
  { timeout: 240_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const office = await openOffice(stack.use(await startBroker()).url, stack);
    const { mesh, payments } = office;
    office.startHost("one");
    const [first, ofGlobex, second, refused] = [
      invoiceOf(0),
      invoiceOf(5),
      invoiceOf(10),
      invoiceOf(20),
    ];
    for (const invoice of [first, first, ofGlobex, second, refused])
      expect(await office.post(invoice)).toBeLessThan(300);
    expect(await office.post(invoiceOf(30), "globex")).toBe(403);

    const open = async () => (await mesh.questions.list({ state: "open" })).questions;
    await expect.poll(open, PATIENTLY).toHaveLength(4);
    const questions = await open();
    expect(questions.find(({ tenant }) => tenant === "globex")).toMatchObject({
      value: "Pay 150.48 to s0 for R5 (paper, paper, paper)?",
    });
    expect(questions.map(({ reminders }) => reminders)).toEqual([0, 0, 0, 0]);
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 9 * 3_600_000 });
    const later = await open().finally(() => vi.useRealTimers());
    expect(later.map(({ reminders }) => reminders)).toEqual([2, 2, 2, 2]);
    for (const { id, value } of questions)
      await mesh.questions.answer(id, !String(value).includes(refused.number));

    const totals = () => Promise.all([office.totalOf("acme/s0"), office.totalOf("globex/s0")]);
    await expect.poll(totals, PATIENTLY).toEqual([amountOf(first.cents + second.cents), "150.48"]);
    expect(payments.size).toBe(3);
    expect([...payments.values()]).toContainEqual({ from: "globex", to: "s0", amount: "150.48" });
    expect(office.model.count).toBe(4 * (1 + LINES));
  },
);
