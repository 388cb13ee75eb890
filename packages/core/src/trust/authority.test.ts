import { describe, expect, it } from "vitest";
import { TrustAuthority, type TrustSettings } from "./authority.ts";
import { Identity } from "./identity.ts";
import { Rejection } from "./rejection.ts";
import { ReplayWindow } from "./duplicates.ts";
import { SEAL_BYTES } from "./seal.ts";
import { Sealer } from "./sealer.ts";

const DAY = 86_400_000;
const data = Uint8Array.of(1, 2, 3);
const roles = { all: { "*": "serve" }, writer: { "state:a": "write" } } as const;

function setUp(settings: TrustSettings = {}) {
  const clock = { now: 1_000 * DAY };
  const now = (): number => clock.now;
  const authority = TrustAuthority.create(
    "m",
    { roles, protection: "confidential", ...settings },
    now,
  );
  const issue = (name: string, role = "all", expiresAt?: number): Identity =>
    Identity.read(authority.issue(name, role, expiresAt))!;
  const keyringOf = ({ certificate }: Identity): Uint8Array =>
    authority.keyrings().get(certificate.keyId)!;
  const write = (identity: Identity, subject: string): Uint8Array => {
    const sealer = new Sealer(identity, now);
    return sealer.seal(sealer.channels.of(subject)!, { data }) as Uint8Array;
  };
  const read = (
    identity: Identity,
    subject: string,
    bytes: Uint8Array,
    storedAt = now(),
  ): unknown => {
    const sealer = new Sealer(identity, now);
    const opened = sealer.open(sealer.channels.of(subject)!, bytes, { sequence: 1, storedAt });
    return opened instanceof Rejection ? opened.reason : (opened?.data ?? "plain");
  };
  return { clock, authority, issue, keyringOf, write, read };
}

describe("a key directory", () => {
  it("is taken only if it is newer, unchanged, and made for this principal", () => {
    const { authority, issue, keyringOf } = setUp();
    const [ada, bob] = [issue("ada"), issue("bob")];
    const old = keyringOf(ada);
    authority.revoke("bob");
    const updated = ada.updated(keyringOf(ada));
    expect(updated.directory.ended).toHaveProperty(bob.certificate.keyId);
    expect(updated.updated(old)).toBe(updated);
    const weakened = Buffer.from(keyringOf(ada).toString().replace("confidential", "none"));
    for (const bad of [weakened, keyringOf(bob), data])
      expect(() => ada.updated(bad)).toThrow(/refused/);
  });

  it("moves to a new root, after which a stolen old one counts for nothing", () => {
    const { clock, authority, issue, keyringOf, write, read } = setUp();
    let ada = issue("ada");
    const thief = TrustAuthority.from(JSON.parse(JSON.stringify(authority)), () => clock.now);
    authority.rotateRoot();
    ada = ada.updated(keyringOf(ada));
    expect(read(ada, "m.state.a.k", write(issue("bob"), "m.state.a.k"))).toEqual(data);
    authority.retireRoots();
    ada = ada.updated(keyringOf(ada));
    clock.now += DAY;
    thief.configure({ protection: "signed" });
    expect(() => ada.updated(thief.keyrings().get(ada.certificate.keyId)!)).toThrow(/refused/);
    const forged = write(Identity.read(thief.issue("eve", "all"))!, "m.state.a.k");
    expect(read(issue("carl"), "m.state.a.k", forged)).toBe("revoked");
  });

  it("gives a role the keys of its scopes only, and a revoked principal none of a later epoch", () => {
    const { authority, issue, keyringOf, write, read } = setUp();
    const eve = issue("eve", "writer");
    const readBy = (reader: Identity, subject: string) =>
      read(reader, subject, write(issue("ada"), subject));
    expect([readBy(eve, "m.state.a.k"), readBy(eve, "m.state.b.k")]).toEqual([data, "locked"]);
    authority.revoke("eve");
    authority.rotateEpoch(0);
    for (const one of [eve, eve.updated(keyringOf(eve))])
      expect(readBy(one, "m.state.a.k")).toBe("locked");
  });

  it.each(["expired", "revoked", "forbidden"])(
    "keeps valid what was stored before its writer was %s",
    (how) => {
      const { clock, authority, issue, write, read } = setUp();
      const storedAt = clock.now;
      const record = write(
        issue("ada", "writer", how === "expired" ? storedAt + 1 : undefined),
        "m.state.a.k",
      );
      if (how === "revoked") authority.revoke("ada");
      if (how === "forbidden") authority.configure({ roles: { all: roles.all } });
      clock.now += 365 * DAY;
      expect(read(issue("bob"), "m.state.a.k", record, storedAt)).toEqual(data);
      expect(read(issue("bob"), "m.state.a.k", record)).toBe(how);
    },
  );

  it("lets no unsigned record pass in a mesh that was signed from its start, whatever time the broker names", () => {
    const { authority, issue, read } = setUp();
    for (const at of [-1, 0, 1, Number.NaN])
      expect(read(issue("ada"), "m.state.a.k", data, at)).toBe("unsigned");
    authority.configure({ unsignedUntil: DAY });
    expect([1, DAY].map((at) => read(issue("ada"), "m.state.a.k", data, at))).toEqual([
      "plain",
      "unsigned",
    ]);
  });

  it("lets the reader of a topic with a parameter read a narrower topic, but not the other way round", () => {
    const { issue, write, read } = setUp({
      roles: { wide: { "topic:fills.*": "write" }, narrow: { "topic:fills.total": "write" } },
    });
    const [wide, narrow] = [issue("a", "wide"), issue("b", "narrow")];
    expect(read(wide, "m.evt.fills.total", write(narrow, "m.evt.fills.total"))).toEqual(data);
    expect(read(narrow, "m.evt.fills.ada", write(wide, "m.evt.fills.ada"))).toBe("locked");
  });

  it("leaves room for the longest certificate in a seal", () => {
    const role = "r".repeat(63);
    const { issue, write } = setUp({ roles: { [role]: roles.all } });
    expect(write(issue("n".repeat(48), role, 1e15), "m.state.a.k").length).toBeLessThan(SEAL_BYTES);
  });
});

describe("a replay window", () => {
  it("takes each number once, and none from before it", () => {
    const window = new ReplayWindow(2);
    const taken = [5, 3, 3, 5, 2, 9, 3, 4, 7].filter((number) => window.admit("s", number, 0, 10));
    expect(taken).toEqual([5, 3, 9, 7]);
  });

  it("remembers a sender for twice the skew, and not for ever", () => {
    const window = new ReplayWindow();
    window.admit("other", 1, 0, 10);
    expect([20, 21, 40, 70].map((now) => window.admit("s", 1, now, 10))).toEqual([
      true,
      false,
      false,
      true,
    ]);
  });
});
