import { unlessConflict } from "../../base/expected-errors.ts";
import type { SentCommand } from "../../data/partitions/command.ts";
import type { PartitionContext } from "../../data/partitions/hosted-partition.ts";
import type { CommandRecord } from "../../data/partitions/record.ts";
import { IdAccess } from "../../messaging/topics/id-access.ts";
import { GroupCommit } from "../../transport/streams/group-commit.ts";
import type { ActiveKey } from "./active-key.ts";

/**
 * Remembers the ids that senders state for as long as the stream of ids does, however busy a key is.
 * Before a command runs, its owner announces the id with the key's version. The commands of a key
 * take turns, so this one was executed only if it is the key's first record after that version.
 */
export class StatedCommands {
  readonly #host: PartitionContext;
  readonly #ids: IdAccess;
  readonly #writes: GroupCommit;

  constructor(host: PartitionContext) {
    const { services, contract } = host;
    const loss = () => `This host of ${contract.name} remembers only a key's last 1,000 ids`;
    this.#host = host;
    this.#ids = new IdAccess(services, loss);
    this.#writes = new GroupCommit(services.runtime.link, services.js, this.#ids.store.stream);
  }

  /** Finds the record of a command that its key has no longer in memory, or announces the command. */
  find(active: ActiveKey, command: SentCommand): Promise<CommandRecord | undefined> {
    const find = () => this.#ids.use(() => this.#find(active, command));
    return active.log.retryUntilDecided(find);
  }

  async #find(active: ActiveKey, { id, input }: SentCommand): Promise<CommandRecord | undefined> {
    const { services, contract } = this.#host;
    const { store } = this.#ids;
    const subject = store.subject(`=${contract.name}`, `${active.token} ${id}`);
    const version = Buffer.from(String(active.version));
    const announce = (sequence: number) =>
      unlessConflict(this.#writes.publish(subject, version, { expect: { sequence } }));
    for (let replaced = 0; ;) {
      if (input !== undefined && (await announce(replaced))) return undefined;
      const found = await services.js.last(store.stream, subject);
      const after = found ? Number(Buffer.from(found.data).toString()) : active.version;
      const record = await active.recordedAfter(after, id);
      // A later version is that of a newer owner, whose announcement must stay.
      if (record || input === undefined || after > active.version) return record;
      replaced = found?.sequence ?? 0;
    }
  }
}
