// The shared components and helpers that pages import.
export { call, follow, session, type Input, type Output, type Problem } from "../frame/api.ts";
export { isHalted } from "../frame/halts.ts";
export { go, href, param, withParams } from "../frame/router.ts";
export { refresh, useData } from "../frame/use-data.ts";
export { Action, notify } from "./action.tsx";
export { Filters, Search, Select, Tabs } from "./filters.tsx";
export { bytes, count, duration, shellWord, usd } from "./format.ts";
export { Json } from "./json.tsx";
export { Card, Command, Empty, Failure, Loaded, Page } from "./page.tsx";
export { Pager, Table } from "./table.tsx";
export { Badge, Facts, Stats, Time } from "./values.tsx";
