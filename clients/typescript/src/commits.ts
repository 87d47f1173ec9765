// Detects that the user's callback of `fenced` has committed, by watching the responses that a node-postgres client
// receives. Watching costs no round trip, and still works when the connection is closed or its transaction has failed.

import { has } from "./drivers.js";

interface Response {
  /** The command tag of a completed statement, such as "COMMIT". */
  text?: string;
  /** "I" if the session is outside a transaction. */
  status?: string;
}

type Responses = Record<"on" | "off", (event: string, listener: (response: Response) => void) => unknown>;

export class CommitWatch {
  /** Whether a COMMIT, or a statement outside a transaction, has succeeded. */
  sawCommit = false;
  private lastTag?: string;

  /** Starts to watch a client. Returns undefined for a wrapper or the native client, which cannot be watched. */
  static start(client: object): CommitWatch | undefined {
    const { connection } = client as { connection?: unknown };
    return has(connection, "off") && has(connection, "sync") ? new CommitWatch(connection as Responses) : undefined;
  }

  private constructor(private readonly responses: Responses) {
    responses.on("commandComplete", this.onComplete);
    responses.on("readyForQuery", this.onReady);
  }

  stop(): void {
    this.responses.off("commandComplete", this.onComplete);
    this.responses.off("readyForQuery", this.onReady);
  }

  private readonly onComplete = ({ text }: Response): void => {
    if (text === "COMMIT") this.sawCommit = true;
    this.lastTag = text;
  };

  private readonly onReady = ({ status }: Response): void => {
    if (status === "I" && this.lastTag && this.lastTag !== "ROLLBACK") this.sawCommit = true;
    this.lastTag = undefined;
  };
}
