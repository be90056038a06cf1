name: gift-card
transitions:
  - [[new, active], load, active]
  - [active, spend, active]
data: {amount: number}
rules:
  - name: covered
    action: spend
    require: sum.spend.amount + data.amount <= sum.load.amount
