package protocol

// DrillSpec is the name of the specification of drills, in every namespace. Its instances deviate on purpose, so servers must not
// raise an alarm about it.
const DrillSpec = "spex-drill"
