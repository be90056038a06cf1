name: excused
model: specification
transitions:
  - [new, pay, paid]
  - [paid, ship, shipped]
  - {action: note, in: any}
data: {n: number}
rules:
  - {name: positive, action: pay, when: '!(id in ["a", "z"])', require: data.n > 0}
  - {name: ships, action: pay, when: 'id != "a" && id != "found-a"', expect: ship, within: 1h}
