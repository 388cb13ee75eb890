import { only, role, type Role, type RoleSpec } from "@plexus/core";
import {
  Adviser,
  agents,
  entities,
  LARGE_ORDER,
  ORDER_VOTES,
  OrderDesk,
  Portfolio,
  Risk,
  strategyRoles,
} from "./contracts.ts";
import { ApprovalRequests, Approvals, Commands, Statuses } from "./desk-topics.ts";
import { Bars, Commentary, FundamentalViews, Months, SentimentViews, Signals } from "./topics.ts";

const hosted = { ...agents, ...entities };
const views = [FundamentalViews, SentimentViews];
const largeOrders = { graph: LARGE_ORDER };

/** The permissions of each process. Only `order` can book a fill, and only `approver` can approve a large order. */
export const roles: readonly Role[] = [
  seat("index", { publishes: [only(Bars, { feed: "index" })] }),
  seat("stocks", { publishes: [only(Bars, { feed: "stocks" })] }),
  seat("macro", { publishes: [Months] }),
  seat("technical", { subscribes: [Bars], publishes: [Signals] }),
  seat("fundamental", { subscribes: [Months], publishes: [FundamentalViews] }),
  seat("sentiment", { subscribes: [Months], publishes: [SentimentViews], models: true }),
  seat("commentary", { subscribes: views, publishes: [Commentary], models: true }),
  ...strategyRoles.map((name) =>
    seat(name, { subscribes: [Signals, ...views], submits: [OrderDesk] }),
  ),
  seat("order", {
    hosts: [largeOrders],
    decides: [ORDER_VOTES],
    runs: [largeOrders],
    commands: [only(Risk, "assess", "assessAll", "refuse"), only(Portfolio, "record", "recordAll")],
    publishes: [ApprovalRequests],
    subscribes: [Approvals],
  }),
  seat("risk", {}),
  seat("portfolio", {}),
  role("adviser", { hosts: [Adviser] }),
  role("desk", {
    description: "Conducts a run, and reports what is stored",
    publishes: [Commands],
    subscribes: [Statuses, Bars, SentimentViews, Commentary],
    commands: [only(Portfolio, "fills")],
    calls: [Adviser],
  }),
  role("approver", {
    description: "A person who decides about large orders",
    subscribes: [ApprovalRequests],
    publishes: [Approvals],
  }),
];

/** Adds the permissions that every process needs: to host its agent, read commands, publish statuses and replay its own output. */
function seat(name: keyof typeof hosted, own: RoleSpec): Role {
  const { hosts = [], publishes = [], subscribes = [] } = own;
  const published = publishes.map((one) => (one.kind === "part" ? one.contract : one));
  return role(name, {
    ...own,
    hosts: [hosted[name], ...hosts],
    publishes: [Statuses, ...publishes],
    subscribes: [Commands, Statuses, ...published, ...subscribes],
  });
}
