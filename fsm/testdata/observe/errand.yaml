name: rental
model: specification
transitions:
  - [new, pay, paid]
  - [paid, close, closed]
transition_timeout: 1h
