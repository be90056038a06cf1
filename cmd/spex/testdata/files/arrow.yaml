name: arrow
transitions:
  - {from: a, action: go, to: "b --[go]-> c"}
model: learned
