name: rental
model: specification
transitions:
  - [new, pay, paid]
  - [paid, check, checked]
  - [checked, close, closed]
  - [closed, file, filed]
