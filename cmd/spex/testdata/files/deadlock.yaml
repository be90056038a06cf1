name: deadlock
parts:
  - name: invoice
    transitions: [[unpaid, pay, paid], [paid, close, closed]]
  - name: parcel
    transitions: [[packed, lose, lost], [packed, close, closed]]
model: learned
