package lts

import "sync"

// Block is the index of an equivalence class of a Partition.
type Block = int32

// Observation is an element of the signature of a block: after internal steps inside the block, its
// states can take a step with the action Label into the block To. It is a step of the quotient.
type Observation = Step

func unpack(v uint64) Observation { return Observation{Label: Label(v >> 32), To: Block(uint32(v))} }

// Partition holds the equivalence classes of all states of one LTS, reachable or not (see Classes).
// Blocks are numbered in the order of their first states. The quotient (blocks as states,
// observations as transitions) is the smallest system that is equivalent; see Quotient.
//
// The first request for a signature computes all signatures, in linear time. A Partition keeps its
// LTS for that.
type Partition struct {
	block  []Block // of each state
	blocks int

	l *LTS
	// internalIsInert: internal steps inside a block are not observed.
	internalIsInert bool
	// speaks[s] says whether the signature of the block of s is computed from the steps of s. In
	// each block, the states of one component of internal steps speak. The component must be a
	// bottom state of the refiner, without internal steps to the rest of its block: in a stable
	// partition, a bottom state alone can do all that its block can do. So signatures take no more
	// memory than the system, however long its internal chains are. If speaks is nil, all states
	// speak.
	speaks []bool
	// diverges[b] says that the states of block b can take internal steps forever without leaving
	// it. It is nil if the equivalence ignores divergence.
	diverges []bool

	once     sync.Once
	quotient LTS // blocks as states, signatures as steps; initial is that of l
}

// Blocks is the number of classes.
func (p *Partition) Blocks() int { return p.blocks }

// Block is the class of a state.
func (p *Partition) Block(s State) Block { return p.block[s] }

// Same reports whether two states are equivalent.
func (p *Partition) Same(a, b State) bool { return p.block[a] == p.block[b] }

// Signature returns what the states of a block can do, sorted by label and block, without
// duplicates. It leaves out internal steps inside the block, unless the classes are those of strong
// bisimilarity. For weak bisimilarity, it has only what the states can do by single steps. The
// slice must not be changed.
func (p *Partition) Signature(b Block) []Observation {
	p.once.Do(p.computeSignatures)
	return p.quotient.Steps(b)
}

// Observes reports whether an observation is in the signature of a block.
func (p *Partition) Observes(b Block, o Observation) bool {
	sig, key := p.Signature(b), o.pack()
	low, high := 0, len(sig)
	for low < high {
		middle := int(uint(low+high) >> 1)
		if sig[middle].pack() < key {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low < len(sig) && sig[low] == o
}

// Diverges reports whether the states of a block can take internal steps forever without leaving
// it. It is always false for an equivalence that ignores divergence.
func (p *Partition) Diverges(b Block) bool { return p.diverges != nil && p.diverges[b] }

// newPartition returns a partition whose blocks are numbered in the order of their first states.
// See Partition.speaks for speaks.
func newPartition(l *LTS, block []Block, blocks int, internalIsInert bool, speaks []bool) *Partition {
	number := make([]Block, blocks)
	next := Block(0)
	for s, b := range block {
		if number[b] == 0 {
			next++
			number[b] = next
		}
		block[s] = number[b] - 1
	}
	return &Partition{l: l, block: block, blocks: blocks, internalIsInert: internalIsInert, speaks: speaks}
}

// computeSignatures computes the signatures of all blocks.
func (p *Partition) computeSignatures() {
	offsets, total := make([]int32, p.blocks+1), 0
	p.eachObservation(func(b Block, _ Observation) {
		offsets[b+1]++
		total++
	})
	countsToStarts(offsets)
	steps := make([]Step, total)
	p.eachObservation(func(b Block, o Observation) {
		steps[offsets[b+1]] = o
		offsets[b+1]++
	})
	p.quotient = LTS{initial: p.block[p.l.initial], offsets: offsets, steps: normalize(offsets, steps)}
}

func (p *Partition) eachObservation(visit func(Block, Observation)) {
	for s, b := range p.block {
		if p.speaks != nil && !p.speaks[s] {
			continue
		}
		for _, step := range p.l.Steps(State(s)) {
			if to := p.block[step.To]; step.Label != Tau || to != b || !p.internalIsInert {
				visit(b, Observation{step.Label, to})
			}
		}
	}
}
