import { isConsumerLimit } from "../jetstream/error.ts";

/** Since 2.15, nats-server allows only 1,000 consumers on a stream that states no limit, or -1. */
export const MANY_CONSUMERS = { max_consumers: 1_000_000 };

/**
 * Sends a stream's settings. The broker refuses a limit of consumers above that of the account, so
 * a second request then leaves the limit to the account.
 */
export async function withinAccountLimit<T>(
  send: (override: { max_consumers?: number }) => Promise<T>,
): Promise<T> {
  try {
    return await send({});
  } catch (error) {
    if (!isConsumerLimit(error)) throw error;
    return send({ max_consumers: -1 });
  }
}
