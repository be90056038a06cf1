# The status of an order changes its state. The rows of the other tables are actions that keep the state.
name: order
transitions:
  - {from: new, action: place, to: paid}
  - {from: paid, action: cancel, to: cancelled}
  - {action: [pay, refund], in: any}
  - {action: ship, in: [paid]}
data: {amount: number}
rules:
  - name: covered
    description: No more is refunded than was paid.
    action: refund
    require: sum.refund.amount + data.amount <= sum.pay.amount
