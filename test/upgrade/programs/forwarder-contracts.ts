import { agent } from "@plexus/core";
import { z } from "zod";

const texts = { input: z.string(), output: z.string() };
export const Vault = agent("vault", { protection: "confidential", capabilities: { open: texts } });
export const Desk = agent("desk", {
  capabilities: { work: { ...texts, durable: { retry: { attempts: 1 } } } },
});
