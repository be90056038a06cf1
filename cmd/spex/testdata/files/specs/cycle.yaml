name: Cycle
transition_timeout: 100ms
transitions:
  - [s0, a, s1]
  - [s1, b, s2]
  - [s2, c, s0]
model: learned
