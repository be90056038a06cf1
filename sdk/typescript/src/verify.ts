import type { Transport } from "./transport.js";

/** The fields of an instance that fail a test if they are set. */
const FAULTS = ["broken_rules", "overdue_rules", "timed_out"];
/** The fields by which a server before v0.7.0 says that an instance was not checked. */
const OLDER_DOUBTS = ["unchecked_rules", "held", "lost", "order_unknown"];

interface Instance extends Record<string, unknown> {
  missing_steps: { action: string; reason: string }[];
  not_checked?: { reasons: { text: string }[] } | null;
}

interface History {
  instance: Instance;
  steps: { conformance: string; explanation: string; kind?: string }[];
}

/** Says what is wrong with an instance, or was not checked. `gaveUp`: some step was dropped or refused. */
export async function faultsOf(
  transport: Transport,
  namespace: string,
  id: string,
  gaveUp: boolean,
): Promise<string[]> {
  const path = `/v1/namespaces/${encodeURIComponent(namespace)}/instances/${encodeURIComponent(id)}`;
  try {
    const { instance, steps } = await transport.read<History>(`${path}/history?newest_first=true`);
    const faults = showSet(instance, FAULTS);
    if (instance.conformance !== "ok") faults.unshift(`conformance: ${instance.conformance}`);
    const doubts = instance.not_checked?.reasons.map((reason) => `not checked: ${reason.text}`);
    faults.push(...(doubts ?? olderDoubts({ instance, steps }, gaveUp)));
    if (faults.length === 0) return [];
    const explanations = steps.reverse().map((step) => step.explanation);
    return [...faults, ...explanations.filter(Boolean)];
  } catch (error) {
    return [(error as Error).message];
  }
}

/** Returns a line for each of some fields that is set. */
function showSet(instance: Instance, fields: string[]): string[] {
  const isSet = (value: unknown): boolean => Boolean(Array.isArray(value) ? value.length : value);
  return fields.filter((field) => isSet(instance[field])).map((field) => `${field}: ${instance[field]}`);
}

/** Says what was not checked, for a server before v0.7.0, which has no list of reasons. */
function olderDoubts({ instance, steps }: History, gaveUp: boolean): string[] {
  const doubts = showSet(instance, OLDER_DOUBTS);
  if (instance.lacks_step) {
    const missing = instance.missing_steps.map((step) => `${step.action || "any action"} (${step.reason})`);
    doubts.push(`a step is missing: ${missing.join(", ") || "it came too late to take its place"}`);
  } else if (gaveUp && !("lacks_step" in instance)) {
    doubts.push("a step is missing, and this server cannot tell of which instance: upgrade it");
  }
  if (steps.some((step) => step.kind === "STEP_KIND_RESYNCED")) {
    doubts.push("its source had a gap, whose steps were not checked");
  }
  return doubts;
}
