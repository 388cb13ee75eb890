// Hosts every kind. Each execution records `steps` effects, writes its kind, and hangs.
import { connect } from "@plexus/mesh";
import { KINDS, type HandlerKind } from "./kinds.ts";

const [servers, name, steps, send] = process.argv.slice(2) as [string, string, string, string?];
const mesh = await connect({ servers, mesh: name, http: false });
await Promise.all(
  Object.entries<HandlerKind>(KINDS).map(async ([kindName, kind]) => {
    await kind.host(mesh, async (_, context) => {
      for (let step = 0; step < Number(steps); step++)
        await context.effect(["step", step], () => step);
      console.log(`${kindName} has got on`);
      await new Promise(() => undefined);
    });
    if (send) await kind.send(mesh, 1);
  }),
);
