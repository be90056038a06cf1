name: blank
transitions:
  - {from: a, action: go, to: "b "}
model: learned
