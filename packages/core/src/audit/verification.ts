import { BoundedMap } from "../base/bounded.ts";
import type { AuditBatch, ProofCheck } from "./batch.ts";
import {
  CUT_PURPOSE,
  Checkpoint,
  digestWith,
  readAuditCheckpoint,
  signerOf,
  type AuditCheckpoint,
} from "./checkpoint.ts";
import { examine, problemIn, type AuditProblem, type AuditRecord } from "./record.ts";

/** The result of verifying an audit trail. */
export interface AuditReport {
  /** True if there are no problems beyond those that the checkpoint accepts, and no signature is left unchecked. */
  readonly intact: boolean;
  /** Whether signatures were checked. `unchecked`: the trail has signatures, but the reader has no identity to check them with. */
  readonly signatures: "checked" | "unchecked" | "none";
  /** The number of entries that are intact. */
  readonly entries: number;
  readonly chains: number;
  /** The number of entries that processes reported they could not store. */
  readonly lost: number;
  /** The number of batches whose hash link was not checked, because the verifier had dropped their chain's last hash to save memory. */
  readonly unlinked: number;
  /** The sequence of the last record. `digest` is the hash of all records. */
  readonly sequence: number;
  readonly digest: string;
  /** The first 100 problems found. */
  readonly problems: readonly AuditProblem[];
  readonly problemCount: number;
  readonly accepted: number;
  /** The principal that signed the checkpoint. `exportedBy` is the principal that signed the exported file. */
  readonly checkpointBy?: string | undefined;
  readonly exportedBy?: string | undefined;
  /** Set if the records up to `sequence` were pruned: when, by whom, and how many problems they had. */
  readonly pruned?:
    | {
        readonly sequence: number;
        readonly at: number;
        readonly by?: string;
        readonly problems: number;
      }
    | undefined;
}

const MAX_PROBLEMS = 100;
const MAX_CHAINS = 250_000;

/** Verifies a trail's records, which must be added in order. A record without a valid signature has no effect on any chain. */
export class AuditVerification {
  readonly #check: ProofCheck | undefined;
  readonly #maxChains: number;
  readonly #checkpointBy: string | undefined;
  /** The last entry number and hash of each writer's hash chain, by subject, ordered from least to most recently written. */
  readonly #ends: BoundedMap<string, Pick<AuditBatch, "last" | "head">>;
  readonly #counts = { entries: 0, chains: 0, lost: 0, unlinked: 0, problemCount: 0, accepted: 0 };
  #problems: AuditProblem[] = [];
  /** The checkpoint to compare with. It is cleared when the verification reaches it. */
  #checkpoint: AuditCheckpoint | undefined;
  #sequence = 0;
  #digest = "";
  #signed = false;
  #pruned: AuditReport["pruned"];

  constructor(check: ProofCheck | undefined, checkpoint?: AuditCheckpoint, maxChains = MAX_CHAINS) {
    this.#check = check;
    this.#maxChains = maxChains;
    this.#ends = new BoundedMap(maxChains);
    if (checkpoint === undefined) return;
    const read = readAuditCheckpoint(checkpoint);
    this.#checkpointBy = check && signerOf(read, check);
    if (check && this.#checkpointBy === undefined) {
      this.note("forged", "The checkpoint has no valid signature.", read.sequence);
    } else if (read.sequence > 0) this.#checkpoint = read;
  }

  get digest(): string {
    return this.#digest;
  }

  /** Starts the verification from `note`, the checkpoint that replaces pruned records, if any. Call it before adding a record. */
  begin(note: unknown): void {
    if (note === undefined) return;
    const cut = Checkpoint.safeParse(note).data;
    const by = cut && this.#check && signerOf(cut, this.#check, CUT_PURPOSE);
    if (cut === undefined || (this.#check && by === undefined)) {
      return this.note("forged", "The note on the pruned records has no valid signature.");
    }
    const { sequence, digest, at, accepted: problems, proof } = cut;
    this.#pruned = { sequence, at, ...(by && { by }), problems };
    [this.#sequence, this.#digest, this.#signed] = [sequence, digest, proof !== undefined];
    const checkpoint = this.#checkpoint;
    if (checkpoint?.sequence === sequence) this.#compare(checkpoint);
    else if (checkpoint && checkpoint.sequence < sequence) {
      this.#checkpoint = undefined;
      const text = `The checkpoint ends at record ${checkpoint.sequence}, and all up to ${sequence} were pruned, so it proves nothing. Renew checkpoints more often than you prune.`;
      this.note("removed", text, checkpoint.sequence);
    }
  }

  add(record: AuditRecord): void {
    if (record.sequence <= (this.#pruned?.sequence ?? 0)) return; // a replica may still hold a pruned record
    const { chain, batch, problem } = examine(record, this.#check);
    if (batch?.proof !== undefined) this.#signed = true;
    const fresh = batch && problem?.kind !== "forged" && this.#link(record, chain, batch);
    if (problem) this.#found(problem);
    else if (fresh) this.#count(batch);
    this.#place(record.sequence);
    this.#digest = digestWith(this.#digest, record);
    if (this.#checkpoint && record.sequence >= this.#checkpoint.sequence) {
      this.#compare(this.#checkpoint);
    }
  }

  /** Reports a defect of the audit trail as a whole, as opposed to a defect in one writer's hash chain. */
  note(kind: AuditProblem["kind"], message: string, sequence = this.#sequence + 1): void {
    this.#found({ kind, sequence, message });
  }

  /** Ends the input. The trail is known to have reached sequence `last`, so any records up to there that were not added are missing. */
  reach(last: number): void {
    this.#missing(Math.max(last, this.#checkpoint?.sequence ?? 0));
    this.#checkpoint = undefined;
  }

  finish(): AuditReport {
    this.reach(0);
    const withoutCheck = this.#signed ? "unchecked" : "none";
    const signatures = this.#check ? "checked" : withoutCheck;
    return {
      intact: this.#counts.problemCount === 0 && signatures !== "unchecked",
      signatures,
      ...this.#counts,
      sequence: this.#sequence,
      digest: this.#digest,
      problems: this.#problems,
      ...(this.#pruned && { pruned: this.#pruned }),
      ...(this.#checkpointBy && { checkpointBy: this.#checkpointBy }),
    };
  }

  /** Checks a batch's link to its chain, and advances the chain. Returns false if the chain had already passed this batch. */
  #link({ subject, sequence }: AuditRecord, chain: string, batch: AuditBatch): boolean {
    const { first, last, previous, head } = batch;
    const known = this.#ends.get(subject);
    if (known?.head === head) return false; // a duplicate, resent because the broker's answer was lost
    const due = (known?.last ?? 0) + 1;
    if (first < due) {
      const late = problemIn(chain, sequence, ["reordered", first, "stands behind later ones"]);
      this.#reportOutOfOrder(late, (one) => one.chain === chain && one.entry === first);
      return false;
    }
    if (first > due && known === undefined && this.#counts.chains > this.#maxChains) {
      this.#counts.unlinked++;
    } else if (first > due && known === undefined && this.#pruned) {
      // Not a gap: the earlier entries of this hash chain were pruned.
    } else if (first > due) {
      const text = first - 1 > due ? `and all up to ${first - 1} are missing` : "is missing";
      this.#found(problemIn(chain, sequence, ["removed", due, text]));
    } else if (previous !== (known?.head ?? "")) {
      this.#found(problemIn(chain, sequence, ["edited", first, "follows one that was changed"]));
    }
    if (known === undefined) this.#counts.chains++;
    this.#ends.set(subject, { last, head });
    return true;
  }

  #count({ entries }: AuditBatch): void {
    this.#counts.entries += entries.length;
    for (const { action, details } of entries) {
      const lost = action === "audit.lost" && details?.["count"];
      if (typeof lost === "number" && lost > 0) this.#counts.lost += lost;
    }
  }

  #place(sequence: number): void {
    if (sequence > this.#sequence) {
      this.#missing(sequence - 1);
      this.#sequence = sequence;
      return;
    }
    const message = `Record ${sequence} comes after record ${this.#sequence}.`;
    const isIt = (one: AuditProblem) => one.chain === undefined && one.sequence === sequence;
    this.#reportOutOfOrder({ kind: "reordered", sequence, message }, isIt);
  }

  #missing(upTo: number): void {
    const due = this.#sequence + 1;
    if (upTo === due) this.note("removed", `Record ${due} is missing.`);
    else if (upTo > due) this.note("removed", `Records ${due} to ${upTo} are missing.`);
  }

  #compare({ sequence, digest, accepted, mesh }: AuditCheckpoint): void {
    this.#checkpoint = undefined;
    if (digest !== this.#digest) {
      const text = `Records 1 to ${sequence} are not those that the checkpoint of mesh ${mesh} was made of.`;
      this.note("edited", text, sequence);
    } else if (this.#counts.problemCount <= accepted) {
      this.#counts.accepted = this.#counts.problemCount;
      this.#counts.problemCount = 0;
      this.#problems = [];
    }
  }

  /** Reports a record that is out of order. If it was reported as removed before, this problem replaces that report. */
  #reportOutOfOrder(problem: AuditProblem, isIt: (missing: AuditProblem) => boolean): void {
    const at = this.#problems.findIndex((one) => one.kind === "removed" && isIt(one));
    if (at < 0) this.#found(problem);
    else this.#problems[at] = problem;
  }

  #found(problem: AuditProblem): void {
    if (this.#counts.problemCount++ < MAX_PROBLEMS) this.#problems.push(problem);
  }
}
