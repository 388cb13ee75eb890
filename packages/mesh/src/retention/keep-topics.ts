import type { Session } from "../session.ts";

/** Lets a session delete handled events. It loads the code for that only when some are due. */
export function keepTopics(session: Session): Session {
  session.keeper.start(async (...due) => {
    const { trimTopic } = await import("./trim-topic.ts");
    return trimTopic(session, ...due);
  });
  return session;
}
