import type { Transport } from "./transport.js";

/** The fields of an instance that fail a test if they are set. */
const FAULTS = ["broken_rules", "overdue_rules", "timed_out"];

interface Instance extends Record<string, unknown> {
  not_checked: { reasons: { text: string }[] };
}

interface History {
  instance: Instance;
  steps: { conformance: string; explanation: string }[];
}

/** Says what is wrong with an instance, or was not checked. */
export async function faultsOf(transport: Transport, namespace: string, id: string): Promise<string[]> {
  const path = `/v1/namespaces/${encodeURIComponent(namespace)}/instances/${encodeURIComponent(id)}`;
  try {
    const { instance, steps } = await transport.read<History>(`${path}/history?newest_first=true`);
    const faults = showSet(instance, FAULTS);
    if (instance.conformance !== "ok") faults.unshift(`conformance: ${instance.conformance}`);
    faults.push(...instance.not_checked.reasons.map((reason) => `not checked: ${reason.text}`));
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
