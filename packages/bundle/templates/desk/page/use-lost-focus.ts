import { useEffect, type RefObject } from "react";

/** Gives a field the focus whenever the focused control of the chat, such as Stop, disappears or is disabled. */
export function useLostFocus(field: RefObject<HTMLElement | null>): void {
  useEffect(() => {
    const main = field.current!.closest("main")!;
    let last: Element | undefined;
    const left = new AbortController();
    const options = { signal: left.signal };
    function remember({ target }: Event): void {
      // After a tap, the focus would bring up a phone's keyboard.
      const isTap =
        matchMedia("(pointer: coarse)").matches && !main.querySelector(":focus-visible");
      last = isTap ? undefined : (target as Element);
    }
    function forget({ target }: Event): void {
      if (!last?.contains(target as Node)) last = undefined;
    }
    main.addEventListener("focusin", remember, options);
    // A click beside the controls gives the focus up on purpose.
    main.addEventListener("pointerdown", forget, options);
    const observer = new MutationObserver(() => {
      const isGone = last && (!last.isConnected || last.matches(":disabled"));
      const isLost = document.activeElement === document.body || document.activeElement === last;
      if (isGone && isLost) field.current?.focus();
    });
    observer.observe(main, { subtree: true, childList: true, attributeFilter: ["disabled"] });
    return () => {
      left.abort();
      observer.disconnect();
    };
  }, [field]);
}
