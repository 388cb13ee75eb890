import { createHmac } from "node:crypto";

/** Signs a delivery as https://www.standardwebhooks.com describes. Returns one entry of the header `webhook-signature`. */
export function webhookSignature(
  secret: string,
  { id, time }: { readonly id: string; readonly time: string },
  body: string | Uint8Array,
): string {
  const key = Buffer.from(secret.trim().replace(/^whsec_/, ""), "base64");
  return `v1,${createHmac("sha256", key).update(`${id}.${time}.`).update(body).digest("base64")}`;
}
