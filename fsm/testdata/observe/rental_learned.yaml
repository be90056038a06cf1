name: rental
transitions:
  - [new, pay, paid]
  - [paid, lend, lent]
  - [lent, return, paid]
  - [paid, close, closed]
  - {action: charge, in: any}
  - {action: credit, in: any}
  - {action: insure, in: any}
data: {n: number}
rules:
  - {name: covered, action: credit, require: sum.credit.n + data.n <= sum.charge.n}
  - {name: once, action: insure, require: count.insure == 0}
  - {name: back, action: lend, expect: [return], within: 1h}
timeouts: {new: 2h}
history_limit: 24
model: learned
