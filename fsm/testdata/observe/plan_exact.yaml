name: rental
model: specification
transitions:
  - [new, order, ordered]
  - [ordered, activate, active]
  - [active, charge, active]
  - [active, cancel, cancelled]
event_times: exact
