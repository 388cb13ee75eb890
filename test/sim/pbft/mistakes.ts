import type { Fact, Notary, Replica } from "@plexus/core/pbft";

/** A flaw in every replica, planted through its ports. */
export interface Mistake {
  stored?(fact: Fact, replica: Replica): void;
  recalled?(facts: Fact[]): Fact[];
  notary?(sound: Notary): Notary;
}

export const MISTAKES: Record<string, Mistake> = {
  "executing after prepare": {
    stored(fact, { log }) {
      if (fact.type === "prepared")
        log.slot(fact.seq).committed ??= [{ ...fact.proof.prePrepare, type: "commit" }];
    },
  },
  "voting again after a restart": {
    recalled: (facts) => facts.filter(({ type }) => type !== "accepted"),
  },
  "dropping proofs in a view change": {
    notary: (sound) => ({
      ...sound,
      sign: (body) => sound.sign(body.type === "view-change" ? { ...body, prepared: [] } : body),
    }),
  },
};
