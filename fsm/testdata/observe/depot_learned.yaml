name: rental
transitions:
  - [new, pay, paid]
  - [paid, ship, shipped]
  - [new, pack, packed]
  - [packed, ship, shipped]
  - [shipped, deliver, delivered]
  - {action: [note, lend, return, bill, settle], in: [new, paid, packed]}
data: {k: text, due: time}
rules:
  - {name: soon, action: pay, expect: ship, within: 1h}
  - {name: back, action: lend, per: [k], expect: return, within: 1h}
  - {name: due, action: bill, when: count.bill == 0, expect: settle, within: data.due - time}
timeouts: {packed: 1h}
model: learned
