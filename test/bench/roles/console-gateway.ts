import { startGateway } from "@plexus/gateway";
import { connect } from "@plexus/mesh";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

let opened = new AsyncDisposableStack();

const consoleGateway = {
  /** A new gateway on a new connection, which has read nothing yet, in place of the last. */
  async renew({ servers, namespace }: Place) {
    await opened.disposeAsync();
    opened = new AsyncDisposableStack();
    const mesh = opened.use(await connect({ servers, mesh: namespace }));
    const { url } = opened.use(
      await startGateway(mesh, { port: 0, mcp: false, a2a: false, console: true }),
    );
    // The installed package has the browser's files ready; here the first request bundles them.
    await (await fetch(`${url}/console/`)).text();
    return { url: `${url}/console/`, pid: process.pid };
  },
};

export type ConsoleGateway = typeof consoleGateway;
serve(consoleGateway);
