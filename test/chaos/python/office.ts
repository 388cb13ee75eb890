// The invoice example with all that is outside it: a model, a bank, and the senders of webhooks.
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { state } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { startModelServer, type NodeProcess } from "@plexus/testing";
import { Webhook } from "standardwebhooks";
import { z } from "zod";
import { startPlexus } from "../../support/cli.ts";
import { PACKAGE, PYTHON_ENV } from "../../support/python.ts";

export const EXAMPLE = join(
  import.meta.dirname,
  "..",
  "..",
  "..",
  "packages",
  "examples",
  "invoices",
);
export const PATIENCE_MS = 180_000;
export const LINES = 3;
/** The price of one answer: 1,000 tokens at $1 a million, and 100 at $2. */
export const CALL_USD = 0.0012;
const usage = { inputTokens: 1_000, outputTokens: 100 };
const Totals = state("totals", { schema: z.string() });
const SECRETS = { acme: secret(), globex: secret() };

export type Invoice = ReturnType<typeof invoiceOf>;
export type Office = Awaited<ReturnType<typeof openOffice>>;

/** Both tenants use the same five suppliers. */
export function invoiceOf(at: number) {
  const company = at % 2 === 0 ? ("acme" as const) : ("globex" as const);
  const lines = Array.from({ length: LINES }, (_, line) => ({
    item: `<R${at} line ${line}>`,
    cents: 1_001 * at + 10 + line,
  }));
  const cents = lines.reduce((sum, line) => sum + line.cents, 0);
  return { company, supplier: `s${at % 5}`, number: `R${at}`, text: `<R${at}>`, lines, cents };
}

export async function openOffice(servers: string, stack: AsyncDisposableStack) {
  const model = stack.use(await startModelServer({ latency: { p50: 40, p99: 300 } }));
  model.always(({ messages }) => {
    const at = /<R(\d+)>/.exec(messages.at(-1)!.text)?.[1];
    const text = at ? JSON.stringify({ lines: invoiceOf(Number(at)).lines }) : "paper";
    return { kind: "reply", text, usage };
  });
  /** The bank's payments, by their idempotency keys. */
  const payments = new Map<unknown, unknown>();
  const bank = createServer((request, response) => {
    json(request).then(
      (order) => (payments.set(request.headers["idempotency-key"], order), response.end()),
      () => response.destroy(),
    );
  });
  await once(bank.listen(0, "127.0.0.1"), "listening");
  stack.defer(() => bank.close().closeAllConnections());
  const env = {
    ...PYTHON_ENV,
    PYTHONPATH: PACKAGE,
    PLEXUS_SERVERS: servers,
    PLEXUS_LLM_BASE_URL: model.url,
    PLEXUS_LLM_MODEL: "stub-model",
    PLEXUS_LLM_PRICE: "1,2",
    BANK_URL: `http://127.0.0.1:${(bank.address() as AddressInfo).port}`,
    ACME_SECRET: SECRETS.acme,
    GLOBEX_SECRET: SECRETS.globex,
  };
  const gateway = stack.use(startPlexus(["gateway", "--port", "0"], env, EXAMPLE));
  const mesh = stack.use(await connect({ servers, http: false }));

  return {
    model,
    payments,
    mesh,
    env,
    /** Starts `plexus run desk`. The model's `calls` show its name as their `key`. */
    startHost(name: string, folder = EXAMPLE): NodeProcess {
      return stack.use(startPlexus(["run", "desk"], { ...env, PLEXUS_LLM_API_KEY: name }, folder));
    },
    /** Posts an invoice as its company does, or as another one, and returns the status. */
    async post({ company, supplier, number, text }: Invoice, sender = company) {
      const invoice = { company, supplier, number, text };
      const address = /http:\S+/.exec(await gateway.waitForLine("Gateway of", PATIENCE_MS))![0];
      const [body, now] = [JSON.stringify({ type: "invoice.received", ...invoice }), new Date()];
      const headers = {
        "content-type": "application/json",
        "webhook-id": number,
        "webhook-timestamp": String(Math.floor(now.getTime() / 1_000)),
        "webhook-signature": new Webhook(SECRETS[sender]).sign(number, now, body),
      };
      const response = await fetch(`${address}/senders/${sender}`, {
        method: "POST",
        headers,
        body,
      });
      await response.arrayBuffer();
      return response.status;
    },
    async totalOf(account: string): Promise<string | undefined> {
      return (await mesh.state(Totals).get(account, { consistency: "leader" }))?.value;
    },
  };
}

export function amountOf(cents: number): string {
  return (cents / 100).toFixed(2);
}

function secret(): string {
  return `whsec_${randomBytes(24).toString("base64")}`;
}
