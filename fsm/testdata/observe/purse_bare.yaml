name: purse
model: specification
transitions:
  - [new, open, active]
  - [active, lock, locked]
  - [locked, unlock, active]
  - {action: [put, stock, note, tip, probe], in: [active]}
data: {n: number, b: number, k: text, s: number}
history_limit: 4
