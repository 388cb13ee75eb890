import { testPage } from "../support/page.ts";

testPage("docs/gateway/a2a.md", 1);
