name: delivery
model: specification
transitions:
  - [unpaid, pay, paid]
  - [paid, pack, packed]
  - [packed, ship, shipped]
  - [shipped, deliver, delivered]
