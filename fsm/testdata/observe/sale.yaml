name: sale
model: specification
data: {n: number}
prune_timeout: 5h
prunable_states: terminal
transitions:
  - {from: new, action: pay, to: paid}
  - {from: paid, action: discount, to: paid}
  - {from: paid, action: pack, to: packed}
  - {from: packed, action: ship, to: shipped}
  - {from: shipped, action: refund, to: closed}
  - {from: shipped, action: chargeback, to: closed}
rules:
  - {name: covered, action: refund, require: data.n <= sum.pay.n}
  - {name: once, action: ship, require: count.ship == 0}
  - {name: explained, action: [refund, chargeback], require: data.n > 0}
  - {name: ships, action: pack, expect: ship, within: 1h}
