name: multiply
parts:
  - {name: item 1, transitions: [[ordered, send 1, sent]]}
  - {name: item 2, transitions: [[ordered, send 2, sent]]}
  - {name: item 3, transitions: [[ordered, send 3, sent]]}
  - {name: item 4, transitions: [[ordered, send 4, sent]]}
  - {name: item 5, transitions: [[ordered, send 5, sent]]}
  - {name: item 6, transitions: [[ordered, send 6, sent]]}
  - {name: item 7, transitions: [[ordered, send 7, sent]]}
  - {name: item 8, transitions: [[ordered, send 8, sent]]}
  - {name: item 9, transitions: [[ordered, send 9, sent]]}
  - {name: item 10, transitions: [[ordered, send 10, sent]]}
  - {name: item 11, transitions: [[ordered, send 11, sent]]}
  - {name: item 12, transitions: [[ordered, send 12, sent]]}
  - {name: item 13, transitions: [[ordered, send 13, sent]]}
model: learned
