name: parcel
model: specification
transitions:
  - [packed, send, sent]
  - [sent, deliver, delivered]
