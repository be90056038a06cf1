name: Arrow
transitions:
  - [s0, a, s1]
model: learned
