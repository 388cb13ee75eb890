import { readFileSync } from "node:fs";
import type { Browser, Page } from "playwright-core";

const PATIENCE_MS = 60_000;

/** Nothing is loading; and a list that still reads older rows or cards shows its newest. */
export const USABLE =
  "main:has(h1):not(:has(.loading)):is(:not(:has(.reading)), :has(tbody tr, article.question))";
export const COMPLETE = "main:has(h1):not(:has(.loading, .reading))";

/** Seconds from the start of the navigation to the first frame in which a selector matches. */
export async function secondsUntil(page: Page, selector: string): Promise<number> {
  return page.evaluate<number>(`new Promise((resolve) => {
    const look = () => document.querySelector(${JSON.stringify(selector)}) || performance.now() > ${PATIENCE_MS}
      ? resolve(performance.now() / 1000) : requestAnimationFrame(look);
    look();
  })`);
}

/** The private memory of the largest renderer, without the code that all tabs share (Linux). */
export async function tabMegabytes(browser: Browser): Promise<number> {
  const session = await browser.newBrowserCDPSession();
  const { processInfo } = await session.send("SystemInfo.getProcessInfo");
  await session.detach();
  return Math.max(
    ...processInfo.filter(({ type }) => type === "renderer").map(({ id }) => privateMegabytes(id)),
  );
}

function privateMegabytes(pid: number): number {
  try {
    return (
      (Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]) * 1_024) /
      1e6
    );
  } catch {
    return 0; // that of the tab before has just ended
  }
}

/** The requests that a page has waited for longest. */
export function slowestRequests(page: Page): Promise<string> {
  return page.evaluate(`performance.getEntriesByType("resource").sort((a, b) => b.duration - a.duration).slice(0, 2)
    .map(({ name, duration }) => name.split("/console/")[1] + " " + Math.round(duration) + " ms").join(", ")`);
}
