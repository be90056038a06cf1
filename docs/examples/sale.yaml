name: sale
transitions:
  - [unpaid, pay, paid]
  - [paid, refund, paid]
  - [paid, ship, shipped]
data: {amount: number}
rules:
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
  - {name: not-forgotten, action: pay, expect: [ship, refund], within: 2d}
