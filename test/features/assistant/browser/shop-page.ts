import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { build } from "esbuild";

const root = join(import.meta.dirname, "..", "..", "..", "..");
const GUIDE = readFileSync(join(root, "docs", "guides", "chat-front-ends.md"), "utf8");

const HTML = `<!doctype html>
<meta name="viewport" content="width=device-width">
<style>
  main { max-width: 40em; margin: auto; font: 16px sans-serif }
  .user { text-align: right; font-weight: bold }
</style>
<div id="root"></div>
<script type="module" src="/page.js"></script>`;

/** Serves the guide's component, as it stands there, for the conversation "order". `server` is given to it. */
export async function serveShopPage(server: object) {
  const component = /```tsx\n([\s\S]*?)```/.exec(GUIDE)![1]!;
  const contents = `${component}
    import { StrictMode } from "react";
    import { createRoot } from "react-dom/client";
    const page = <StrictMode><Support id="order" server={${JSON.stringify(server)}} /></StrictMode>;
    createRoot(document.getElementById("root")).render(page);`;
  const { outputFiles } = await build({
    stdin: { contents, loader: "tsx", resolveDir: root },
    bundle: true,
    write: false,
    format: "esm",
    jsx: "automatic",
    conditions: ["plexus-source"],
  });
  const site = createServer(({ url }, response) => {
    const [type, body] = url === "/page.js" ? ["javascript", outputFiles[0]!.text] : ["html", HTML];
    response.writeHead(200, { "content-type": `text/${type}; charset=utf-8` }).end(body);
  });
  await once(site.listen(0, "127.0.0.1"), "listening");
  return {
    origin: `http://127.0.0.1:${(site.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => site.close().closeAllConnections(),
  };
}
