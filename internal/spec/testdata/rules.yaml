name: plan
description: A plan, billed by the month.
transitions:
  - {from: open, action: charge, to: paid}
  - {from: paid, action: renew, to: open}
on_error:
  rule: accept
timeouts:
  open: 15m
  paid: none
data:
  amount: number
  period: text
rules:
  - name: first-charge
    description: "Two lines:\u000athe second"
    action: charge
    per: [period]
    require: count["charge"] == 0 || data.amount < 0.50
  - name: charged-soon
    action: [__initialisation__, renew]
    expect: [charge]
    within: 1d12h
