import { Refusal } from "../base/errors.ts";
import type { Edge } from "../server/edge.ts";
import { sendJson } from "../server/exchange.ts";
import { Dispatch } from "./frame/dispatch.ts";
import { FILES, sendFile } from "./frame/site.ts";
import type { ConsoleOptions } from "./options.ts";

const API = "/console/api/";

export function mountConsole(edge: Edge, { local }: ConsoleOptions): void {
  const { app } = edge;
  let dispatch: Promise<Dispatch> | undefined;
  for (const [name, type] of Object.entries(FILES))
    app.get(`/console/${name}`, (c) => sendFile(c, name, type));
  app.post(`${API}*`, async (c) => {
    if (edge.settings.callers)
      throw new Refusal(403, "UNAUTHORIZED", "The console is for this machine.");
    const viewer = { name: "local", canWrite: local === "write" };
    const name = c.req.path.slice(API.length);
    if (name === "session")
      return sendJson(c, 200, { ...viewer, mesh: edge.mesh.mesh, signedIn: false });
    dispatch ??= import("./routes.ts").then(({ routes }) => new Dispatch(edge, routes(edge)));
    return (await dispatch).answer(c, name, viewer);
  });
}
