name: delivery
parts:
  - name: invoice
    transitions:
      - {from: unpaid, action: pay, to: paid}
      - {from: paid, action: close, to: closed}
  - name: parcel
    initial_state: packed
    transitions:
      - {from: lost, action: find, to: packed}
      - {from: packed, action: ship, to: sent}
      - {from: sent, action: __internal__, to: lost}
      - {from: sent, action: close, to: done}
cause_timeout: 30m
