name: parcel
model: specification
transitions:
  - [new, pay, paid]
  - [paid, ship, shipped]
  - [new, cancel, cancelled]
  - {action: refund, in: any}
data: {n: number}
rules:
  - {name: covered, action: refund, require: sum.refund.n + data.n <= sum.pay.n}
  - {name: money-back, action: cancel, expect: [refund], within: 1m}
