import type { Session } from "@plexus/gateway/console";
import { useState } from "preact/hooks";
import { Command, Failure } from "../ui/page.tsx";
import { post, session, type Problem } from "./api.ts";

export function SignIn({ refusal }: { refusal: Problem | undefined }) {
  const [error, setError] = useState<Problem>();
  const submit = (event: Event) => {
    event.preventDefault();
    post("sign-in", Object.fromEntries(new FormData(event.target as HTMLFormElement)))
      .then(async (answer) => (session.value = (await answer.json()) as Session))
      .catch(setError);
  };
  return (
    <main class="sign-in">
      <form class="card stack" onSubmit={submit}>
        <img src="icon.svg" alt="" width={40} height={40} />
        <h1>Sign in to Plexus</h1>
        <label class="field">
          Key or token
          <input name="secret" type="password" autocomplete="current-password" required />
        </label>
        <Failure error={error ?? refusal} />
        <button class="primary">Sign in</button>
        <p class="muted">
          On your own machine, open the whole address that the command has printed. A gateway's
          operator makes a key with:
        </p>
        <Command text="plexus gateway key <name> --console write" />
      </form>
    </main>
  );
}
