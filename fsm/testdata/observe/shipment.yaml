name: shipment
model: specification
transitions:
  - [unpaid, pay, paid]
  - [paid, ship, shipped]
  - [shipped, deliver, delivered]
  - [shipped, inspect, damaged]
  - [shipped, inspect, delivered]
  - {action: send_receipt, in: any}
timeouts: {paid: 1h}
rules:
  - {name: ships, action: pay, expect: ship, within: 1h}
  - {name: receipt, action: pay, expect: send_receipt, within: 1h}
