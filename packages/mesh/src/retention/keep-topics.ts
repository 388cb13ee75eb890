import type { Session } from "../session.ts";

/** Lets a session delete handled events and needless copies. It loads the code for that on demand. */
export function keepTopics(session: Session): Session {
  session.keeper.start(async (...due) => {
    const { trimTopic } = await import("./trim-topic.ts");
    return trimTopic(session, ...due);
  });
  session.keeper.repeat(async () => (await import("./tasks.ts")).keepAllWanted(session));
  return session;
}
