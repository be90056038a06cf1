name: order
model: specification
data: {n: number}
transitions:
  - {from: new, action: pay, to: paid}
  - {from: paid, action: pack, to: packed}
  - {from: packed, action: ship, to: shipped}
  - {from: shipped, action: refund, to: shipped}
rules:
  - {name: covered, action: refund, require: data.n <= sum.pay.n}
  - {name: positive, action: refund, require: data.n > 0}
  - {name: pays, action: __initialisation__, expect: pay, within: 1h}
  - {name: ships, action: pay, expect: ship, within: 1h}
