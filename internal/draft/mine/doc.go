// Package mine proposes the rules and timeouts that held in what a system did, for a specification whose transitions are known.
// It serves event logs and the sources of mappings alike: both are instances in the form of a logcheck.Plan.
//
// # The way of a rule
//
// The search reads a sample of bounded size, in which rare actions are as well represented as frequent ones. Each form of rule has a
// finder, which leaves out what the transitions imply. The finders only guess: they compute with floating point, and know little of
// what Spex does with unknown values. So the judge of 'spex log check' then runs the candidates on the sample, and those that
// are to be proposed on all instances. Every exception in a Draft is its result. The judge is spared the instances that a screen passes.
// The screen runs the same compiled rules with exact values, and leaves every instance with a fault or a doubt to the judge.
//
// A mined rule must earn its place, unless Seen.AllRules is set: see worthy. Rules that say the same of several columns are joined.
// To fit the limits of a specification, conditions on the same steps are joined, and the rest is named.
//
// # The promise
//
// The finders choose among many rules, so the exceptions of the chosen rules say too little about new instances. HeldOut therefore
// repeats the whole search without the instances that it then judges.
//
// # Chance
//
// Much holds by chance. A comparison counts only if it often fails when its two sides come from different instances.
// A rule that values never meet, or that some instances never do something, counts only if chance would often have broken it.
//
// # What was not seen
//
// The totals of an adopted instance speak neither for nor against a rule, unless its past has them. The steps of a past have no order,
// so they support only rules that need none. An instance that is younger than a deadline refutes it only if it has given up: it
// has ended, or is one of several that have outlasted every wait. A deadline needs enough instances that are older, so it is never longer
// than the observation.
package mine
