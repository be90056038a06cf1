name: rental
model: specification
transitions:
  - [new, lend, lent]
  - [lent, close, closed]
  - {action: [drop_fee, commit], in: any}
  - {action: drop_note, in: new}
rules:
  - {name: fees, action: commit, require: count.drop_fee == 0}
