import type { Socket } from "node:net";

/**
 * Breaks a TCP connection as a crash would: the peer gets a reset, and bytes in transit are lost. A socket that is in the middle of ending
 * is destroyed instead, because after a reset Node can never close it, and spin forever at process exit.
 */
export function reset(socket: Socket): void {
  if (socket.writableEnded && !socket.writableFinished) socket.destroy();
  else socket.resetAndDestroy();
}
