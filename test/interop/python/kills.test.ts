import { expect, test } from "vitest";
import { pythonCampaign } from "../../chaos/python/campaign.ts";
import { noPython } from "../../support/python.ts";

test.skipIf(noPython)(
  "tickets in Python keep their order, and pay for nothing twice, through three kills and an outage",
  { timeout: 400_000 },
  async () => {
    const { ok, lines } = await pythonCampaign("stub").run({ seed: 1, scale: 0.1, log: () => {} });
    expect({ ok, lines }).toEqual({ ok: true, lines });
  },
);
