name: subscription
model: specification
transitions:
  - [trial, charge, active]
  - [active, charge, active]
  - [active, cancel, cancelled]
  - [cancelled, resume, active]
