name: Point
transitions:
  - [s0, a, s0]
model: learned
