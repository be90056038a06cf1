// Package drillspec names the specification of drills, for the servers that must not raise an alarm about it.
package drillspec

// Name is that of the specification, in every namespace. Its instances deviate on purpose.
const Name = "spex-drill"
