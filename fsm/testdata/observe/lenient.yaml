name: rental
model: specification
transitions:
  - [new, pay, paid]
  - [paid, lend, lent]
  - [lent, return, paid]
  - [paid, close, closed]
  - {action: charge, in: any}
  - {action: credit, in: any}
  - {action: insure, in: any}
