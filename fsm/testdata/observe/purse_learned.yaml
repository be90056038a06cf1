name: purse
transitions:
  - [new, open, active]
  - [active, lock, locked]
  - [locked, unlock, active]
  - {action: [put, stock, note, tip, probe], in: [active]}
data: {n: number, b: number, k: text, s: number}
rules:
  - {name: adds, action: put, require: data.b == last.b + data.n}
  - {name: stocked, action: stock, per: [k], require: data.s == last.s + data.n}
  - {name: tipped, action: tip, require: '!has(data.b) || data.b >= 0'}
  - {name: present, action: probe, require: has(last.b)}
model: learned
