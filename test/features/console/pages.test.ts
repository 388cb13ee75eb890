import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe } from "vitest";
import { agentsPage } from "./pages/agents.ts";
import { attentionPage } from "./pages/attention.ts";
import { buttons } from "./pages/buttons.ts";
import { conversationsPages } from "./pages/conversations.ts";
import { dataPage } from "./pages/data.ts";
import { eventsPages } from "./pages/events.ts";
import { inboxPages } from "./pages/inbox.ts";
import { jobsPage } from "./pages/jobs.ts";
import { runsPages } from "./pages/runs.ts";
import { schedulesPage } from "./pages/schedules.ts";
import { topicsPage } from "./pages/topics.ts";
import { tracesPage } from "./pages/traces.ts";
import { waitingPages } from "./pages/waiting.ts";
import { launchChromium, noBrowser, openConsole, type OpenConsole } from "./support.ts";

// The pages share a Chromium. Each has a broker, a gateway and a tab of its own.
describe.skipIf(noBrowser)("the console", () => {
  let browser: Browser;
  beforeAll(async () => void (browser = await launchChromium()));
  afterAll(() => browser.close());
  const open: OpenConsole = (options) => openConsole(browser, options);

  describe("the page Agents", () => {
    agentsPage(open);
  });
  describe("the page Needs attention", () => {
    attentionPage(open);
  });
  describe("work that waits", () => {
    waitingPages(open);
  });
  describe("buttons, searches and figures", () => {
    buttons(open);
  });
  describe("the page Data", () => {
    dataPage(open);
  });
  describe("Inbox, Assistants and Models", { timeout: 180_000 }, () => {
    inboxPages(open);
  });
  describe("the conversations of an assistant", { timeout: 180_000 }, () => {
    conversationsPages(open);
  });
  describe("the jobs of a conversation", { timeout: 180_000 }, () => {
    jobsPage(open);
  });
  describe("Runs and Tasks", () => {
    runsPages(open);
  });
  describe("the events of a listener", () => {
    eventsPages(open);
  });
  describe("the page Schedules", () => {
    schedulesPage(open);
  });
  describe("the page Topics", () => {
    topicsPage(open);
  });
  describe("the page Traces", () => {
    tracesPage(open);
  });
});
