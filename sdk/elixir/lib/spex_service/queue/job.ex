defmodule SpexService.Queue.Job do
  @moduledoc false
  # A call about one instance.

  @enforce_keys [:key, :run]
  defstruct [:key, :run, :step, :waiter, :number, kind: :read, bytes: 0, finish: &Function.identity/1]

  @typedoc """
  `run` makes one attempt, and may be repeated. `finish` turns its last result into that of the call.
  `step` names a step as a MissingStep of the API. A job of the kind `:notice` says that its step was dropped.
  """
  @type t :: %__MODULE__{
          key: String.t(),
          kind: :read | :mock | :step | :notice,
          run: function(),
          finish: (term() -> term()),
          step: map() | nil,
          bytes: non_neg_integer(),
          waiter: GenServer.from() | nil,
          number: non_neg_integer() | nil
        }

  @doc "A UUID of version 7. It carries its time, so that a retry that comes too late is no new request."
  @spec request_id() :: String.t()
  def request_id do
    <<a::12, b::62, _::6>> = :crypto.strong_rand_bytes(10)
    hex = Base.encode16(<<System.os_time(:millisecond)::48, 7::4, a::12, 2::2, b::62>>, case: :lower)
    <<p1::binary-8, p2::binary-4, p3::binary-4, p4::binary-4, p5::binary>> = hex
    Enum.join([p1, p2, p3, p4, p5], "-")
  end
end
