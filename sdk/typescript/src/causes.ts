// The cause of an error. Nothing else reads the text of a node's message.

const QUOTA_OF_PROTOCOL_18 = /(?:^|: )quota '([^']+)' has reached its max_/;

/** The name of the quota that has refused a request, if one has. */
export function quotaOf(error: { message: string; cause?: { kind?: string; name?: string } }): string | undefined {
  if (error.cause) return error.cause.kind === "quota" ? error.cause.name : undefined;
  // A node of 0.6.0 sends no cause.
  return QUOTA_OF_PROTOCOL_18.exec(error.message)?.[1];
}
