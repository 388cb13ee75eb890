import { backoffMs, type MeshError } from "@plexus/core";
import type { Link, LinkSubscription, OnMessage, SubscribeOptions } from "./link.ts";

const BACKOFF = { firstMs: 1_000, maxMs: 30_000 };

/** Options of {@link subscribeWithRetry}. `onRefused` is called only once until the subscription is restored. */
export interface RetryingSubscribeOptions extends SubscribeOptions {
  /** Called when the broker accepts the subscription again. */
  readonly onRestored?: () => void;
}

/** Subscribes, and retries with back-off while the broker refuses, because an operator may change permissions and limits at any time. */
export function subscribeWithRetry(
  link: Link,
  subject: string,
  onMessage: OnMessage,
  { onRestored, onRefused, ...options }: RetryingSubscribeOptions = {},
): LinkSubscription {
  let refused = false;
  let ended = false;
  let attempts = 0;
  let timer: NodeJS.Timeout | undefined;
  const later = (): void => {
    clearTimeout(timer);
    if (ended) return;
    timer = setTimeout(() => void again(), backoffMs(BACKOFF, ++attempts)).unref();
  };
  const handleRefusal = (error: MeshError): void => {
    later();
    if (refused) return;
    refused = true;
    if (!ended) link.refusals.renewals.add(again);
    onRefused?.(error);
  };
  const open = (): LinkSubscription =>
    link.subscribe(subject, onMessage, { ...options, onRefused: handleRefusal });
  const again = async (): Promise<void> => {
    clearTimeout(timer);
    current.unsubscribe();
    if (ended || link.closed) return;
    current = open();
    await link.refusals.settled();
    if (ended || !refused || current.refusal !== undefined) return;
    if (!link.connected) return later();
    refused = false;
    attempts = 0;
    link.refusals.renewals.delete(again);
    onRestored?.();
  };
  const end = (): void => {
    ended = true;
    link.refusals.renewals.delete(again);
    clearTimeout(timer);
  };
  let current = open();
  return {
    get refusal() {
      return current.refusal;
    },
    drain: () => {
      end();
      return current.drain();
    },
    unsubscribe: () => {
      end();
      current.unsubscribe();
    },
  };
}
