name: lamp
model: learned
transitions:
  - [dark, light, bright]
  - [bright, dim, dark]
