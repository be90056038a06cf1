name: shop
model: specification
transitions:
  - {action: note, in: any}
  - {action: refund, in: [paid, delivered]}
  - [cart, pay, paid]
  - [paid, remind, paid]
  - [paid, deliver, delivered]
transition_timeout: 1h
prune_timeout: 3h
prunable_states: terminal
data: {n: number}
rules:
  - {name: covered, action: refund, require: sum.refund.n + data.n <= sum.pay.n}
  - {name: paid-enough, action: deliver, require: sum.pay.n > 0}
