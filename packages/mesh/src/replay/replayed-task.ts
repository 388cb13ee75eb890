import type { Once, RunningTask, Send } from "@plexus/core";
import type { CancelLink } from "../durable/tasks/cancel-links.ts";
import type { HandledEvent } from "../messaging/calls/listener-context.ts";

/** The task of a replayed handler. It has no slot, no owner and no ledger, and changes nothing. */
export abstract class ReplayedTask implements RunningTask {
  abstract readonly isHeld: boolean;
  abstract readonly about: string | undefined;
  abstract readonly once: Once | undefined;
  abstract readonly event: HandledEvent | undefined;
  /** Resolves when the replay gives the handler up. */
  abstract readonly stopped: { readonly promise: Promise<unknown> };
  readonly ledger = undefined;
  readonly cause = undefined;
  readonly links = undefined;
  readonly statedAttempts = undefined;

  abstract followUps(id: string | undefined): Once | undefined;

  logged<T>(_send: Send, start: () => Promise<T>): Promise<T> {
    return start();
  }

  checkStall(): undefined {}

  isOfEarlierTask(): boolean {
    return false;
  }

  async addCancelLink(_link: CancelLink): Promise<void> {}

  heldLimits(): string[] {
    return [];
  }

  waiting<T>(outcome: Promise<T>, _task?: string): Promise<T> {
    return outcome;
  }

  waitingForPerson<T>(answer: Promise<T>): Promise<T> {
    return answer;
  }

  runSleeps(): void {}

  returned(): undefined {}
}
