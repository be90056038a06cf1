name: ticket
transitions:
  - {from: open, action: answer, to: answered}
  - {from: answered, action: ask, to: open}
  - {from: answered, action: close, to: closed}
