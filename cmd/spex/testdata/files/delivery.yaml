name: delivery
cause_timeout: 60m
parts:
  - name: invoice
    transitions: [[unpaid, pay, paid], [paid, close, closed]]
  - name: parcel
    transitions: [[packed, ship, sent], [sent, close, closed]]
model: learned
