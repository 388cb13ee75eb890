import { testPage } from "../support/page.ts";

testPage("docs/gateway/mcp.md", 1);
