import { testPage } from "../support/page.ts";

testPage("docs/operating/traces.md", 1);
