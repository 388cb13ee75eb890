import { createSubjects, isIsolated, type Isolation, type Subjects } from "@plexus/core";
import { acknowledgmentsV2 } from "../../transport/permissions/permissions.ts";
import { valueBucket } from "../../transport/streams/mesh-streams.ts";

/** Collects the subjects of one role. */
export class AllowedSubjects {
  readonly mesh: string;
  readonly principal: string;
  readonly published = new Set<string>();
  readonly subscribed = new Set<string>();
  readonly #isolated: Isolation;

  constructor(mesh: string, isolated: Isolation, principal: string) {
    this.principal = principal;
    this.mesh = mesh;
    this.#isolated = isolated;
  }

  /** The subject root and streams of an agent's or entity's tasks and records. */
  subjectsOf(name: string): { root: string; stream: Subjects["stream"] } {
    const shared = createSubjects(this.mesh);
    return isIsolated(this.#isolated, name) ? shared.of(name) : shared;
  }

  /** Allows reading, and optionally writing, an agent's large task values. Each is encrypted with a key that only its record holds. */
  values(name: string, writing = false): void {
    const bucket = valueBucket(this.mesh, isIsolated(this.#isolated, name) ? name : undefined);
    this.read(`OBJ_${bucket}`);
    if (!writing) return;
    this.publish(`$O.${bucket}.>`);
    this.request("STREAM.PURGE", `OBJ_${bucket}`);
  }

  publish(...subjects: string[]): void {
    for (const subject of subjects) this.published.add(subject);
  }

  subscribe(...subjects: string[]): void {
    for (const subject of subjects) this.subscribed.add(subject);
  }

  /** Allows a JetStream API request, such as `STREAM.INFO`, for each target. */
  request(verb: string, ...targets: string[]): void {
    this.publish(...targets.map((target) => `$JS.API.${verb}.${target}`));
  }

  /** Allows reading these streams. The broker can grant reads only for whole streams. */
  read(...streams: string[]): void {
    for (const verb of ["STREAM.INFO", "STREAM.MSG.GET", "DIRECT.GET"])
      this.request(verb, ...streams);
  }

  /** Allows consumers with this filter. The broker enforces the filter in the request's subject; without one, it accepts any filter. */
  consume(stream: string, filter: string): void {
    this.request("CONSUMER.CREATE", `${stream}.*.${filter}`);
    for (const verb of ["MSG.NEXT", "INFO", "DELETE"])
      this.request(`CONSUMER.${verb}`, `${stream}.*`);
  }

  /** Allows both forms of acknowledgment in a stream of the mesh. */
  acknowledge(stream: string): void {
    this.publish(`$JS.ACK.${stream}.>`, acknowledgmentsV2(stream));
  }

  /**
   * Like {@link acknowledge}, for a stream that others have named. If it has the name of the
   * JetStream domain, `>` would match the second form in every stream.
   */
  acknowledgeOutside(stream: string): void {
    this.publish(`$JS.ACK.${stream}.*.*.*.*.*.*`, acknowledgmentsV2(stream));
    this.publish(`$JS.ACK.${stream}.none`); // the probe of `assertCanFetch`
  }

  /** Allows reading a bucket, and writing these keys. */
  bucket(name: string, ...keys: string[]): void {
    const bucket = `${this.mesh}-${name}`;
    for (const verb of ["STREAM.INFO", "STREAM.MSG.GET"]) this.request(verb, `KV_${bucket}`);
    this.publish(...keys.map((key) => `$KV.${bucket}.${key}`));
  }

  /** Like {@link bucket}, and also allows watching the bucket's changes. */
  watchedBucket(name: string, ...keys: string[]): void {
    this.bucket(name, ...keys);
    this.subscribe(`${this.mesh}.kv.${name}.*`);
  }

  lease(...keys: string[]): void {
    this.bucket("leases", ...keys);
    this.subscribe(...keys.map((key) => `${this.mesh}.lease.${key}`));
  }
}
