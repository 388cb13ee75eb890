export type { Action } from "./plan/action.ts";
export { roles } from "./plan/roles.ts";
