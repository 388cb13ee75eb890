import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { startGateway, type GatewayOptions } from "@plexus/gateway";
import { connect, type ConnectOptions } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import type { Browser, Page } from "playwright-core";
import { expect } from "vitest";
import { silent } from "../../support/mesh.ts";

const CHROMIUM = process.env["PLEXUS_CHROMIUM"] ?? "/usr/bin/chromium";
const SCREENSHOTS = process.env["PLEXUS_SCREENSHOTS"];
const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const VIOLATIONS = `axe.run({ resultTypes: ["violations"], preload: false }).then(({ violations }) =>
  violations.flatMap(({ id, nodes }) => nodes.map((node) => id + ": " + node.html + " " + node.failureSummary)))`;

/** For `describe.skipIf`. In CI the tests insist on a browser. */
export const noBrowser = !existsSync(CHROMIUM) && process.env["CI"] !== "true";
if (noBrowser)
  process.stderr.write(
    `SKIPPED: the console's tests need ${CHROMIUM}. Install Chromium, or set PLEXUS_CHROMIUM.\n`,
  );

/** Chromium heeds only the last list, so this one repeats Playwright's. */
const DISABLED_FEATURES = [
  "AimEnabled,AvoidCorsURLLoaderRestartOnRedirect,AvoidUnnecessaryBeforeUnloadCheckSync",
  "DestroyProfileOnBrowserClose,HttpsFirstBalancedModeAutoEnable,HttpsUpgrades,LensOverlay",
  "MediaRouter,NetworkTimeServiceQuerying,OptimizationHints,PaintHolding,PreconnectToSearch",
  "SuppressFullscreenFromUnfocusedView,ThirdPartyStoragePartitioning",
  // Pages of the address bar, which each window loads for a second or two.
  "WebUIOmniboxAimPopup,WebUIOmniboxPopup",
].join();

export async function launchChromium(): Promise<Browser> {
  const { chromium } = await import("playwright-core");
  const args = ["--disable-gpu", `--disable-features=${DISABLED_FEATURES}`];
  return chromium.launch({ executablePath: CHROMIUM, args });
}

/** A tab that shares no cookies or storage, in this Chromium or in one of its own. */
export async function openBrowser(shared?: Browser) {
  const browser = shared ?? (await launchChromium());
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
  page.setDefaultTimeout(90_000); // it only ends what hangs
  const errors: string[] = [];
  page.on("pageerror", (error) => errors.push(error.stack ?? error.message));
  page.on(
    "console",
    (line) => line.text().includes("Content Security Policy") && errors.push(line.text()),
  );
  return {
    page,
    /** Holds what is shown against axe, a phone's width and errors of scripts. `PLEXUS_SCREENSHOTS=<folder>` also takes pictures. */
    check: async (name: string) => {
      await page.locator(".loading").first().waitFor({ state: "detached" });
      await photograph(page, name);
      if (!(await page.evaluate("'axe' in window"))) await page.evaluate(AXE);
      const violations = await page.evaluate(VIOLATIONS);
      await page.setViewportSize({ width: 360, height: 900 });
      const overflow = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
      await page.setViewportSize({ width: 1440, height: 900 });
      expect({ violations, overflow, errors: errors.splice(0) }).toEqual({
        violations: [],
        overflow: 0,
        errors: [],
      });
    },
    [Symbol.asyncDispose]: () => (shared ? page : browser).close(),
  };
}

/** Takes pictures of a page, if `PLEXUS_SCREENSHOTS` names a folder for them. */
export async function photograph(page: Page, name: string): Promise<void> {
  if (!SCREENSHOTS) return;
  const stem = join(SCREENSHOTS, name);
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    for (const width of [360, 800, 1440]) {
      await page.setViewportSize({ width, height: 900 });
      await page.screenshot({ path: `${stem}-${width}-${colorScheme}.png`, fullPage: true });
    }
  }
}

/** Asks a route as the browser does. */
export function askConsole(
  url: string,
  route: string,
  input: unknown = {},
  headers: Record<string, string> = {},
): Promise<Response> {
  return fetch(`${url}api/${route}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(input),
  });
}

export type TestConsole = Awaited<ReturnType<typeof openConsole>>;
export type OpenConsole = (options?: Parameters<typeof openConsole>[1]) => Promise<TestConsole>;

/** A broker, a mesh for the test's agents, a gateway on a connection of its own, and a tab that may write. */
export async function openConsole(
  browser: Browser,
  options: { mesh?: ConnectOptions; gateway?: GatewayOptions } = {},
) {
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(await startBroker());
  const meshOptions = { servers: broker.url, log: silent, http: false, ...options.mesh } as const;
  const mesh = stack.use(await connect(meshOptions));
  const own = stack.use(await connect({ ...meshOptions, name: "console" }));
  const gateway = stack.use(
    await startGateway(own, {
      port: 0,
      mcp: false,
      a2a: false,
      console: { local: "write" },
      ...options.gateway,
    }),
  );
  const { page, check } = stack.use(await openBrowser(browser));
  const url = `${gateway.url}/console/`;
  const opened = stack.move();
  return {
    broker,
    gateway,
    mesh,
    url,
    page,
    check,
    /** `visit("/tasks?state=failed")` */
    visit: async (path: string) => void (await page.goto(`${url}#${path}`)),
    /** Presses an action's button, and the one in its dialog. */
    confirm: async (name: string) => {
      await page.getByRole("button", { name, exact: true }).first().click();
      await page.getByRole("dialog").getByRole("button", { name, exact: true }).click();
    },
    close: () => opened.disposeAsync(),
  };
}
