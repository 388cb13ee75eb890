import { DpopSession } from "@modelcontextprotocol/client";
import {
  calculateJwkThumbprint,
  exportJWK,
  generateKeyPair,
  importJWK,
  type CryptoKey,
  type JWK,
} from "jose";

const alg = "ES256";

/** A key that can be kept with a grant: all gateways that share its tokens need it. */
export async function newProofKey(): Promise<JWK> {
  return exportJWK((await generateKeyPair(alg, { extractable: true })).privateKey);
}

export async function proofsBy(key: JWK): Promise<DpopSession> {
  const { d: _, ...publicJwk } = key;
  return DpopSession.create({
    keyPair: {
      alg,
      publicJwk,
      privateKey: (await importJWK(key, alg)) as CryptoKey,
      publicKey: (await importJWK(publicJwk, alg)) as CryptoKey,
      thumbprint: await calculateJwkThumbprint(publicJwk),
    },
  });
}
