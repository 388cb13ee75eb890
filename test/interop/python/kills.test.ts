import { expect, test } from "vitest";
import { invoiceCampaign } from "../../chaos/python/invoices.ts";
import { noPython } from "../../support/python.ts";

test.skipIf(noPython)(
  "invoices in Python are paid once, with exact totals and costs, through three kills and a release",
  { timeout: 400_000 },
  async () => {
    const { ok, lines } = await invoiceCampaign.run({ seed: 1, scale: 0.05, log: () => {} });
    expect({ ok, lines }).toEqual({ ok: true, lines });
  },
);
