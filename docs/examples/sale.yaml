name: sale
model: specification
transitions:
  - {from: unpaid, action: pay, to: paid}
  - {from: paid, action: refund, to: paid}
  - {from: paid, action: ship, to: shipped}
data: {amount: number}
rules:
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
  - {name: not-forgotten, action: pay, expect: [ship, refund], within: 2d}
