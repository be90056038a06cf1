# The errors and structs have the names and fields of the library's, so that the patterns of an application still match.
for name <- [Spex.Errors.TransitionError, Spex.Errors.InstanceError, Spex.Errors.ImplModelError] do
  defmodule name do
    @moduledoc "An error that the library has too. `message` is the explanation of the service."
    defexception [:reason, :context, message: ""]
    @type t :: %__MODULE__{reason: atom(), context: map() | nil, message: String.t()}
  end
end

defmodule SpexService.Error do
  @moduledoc "An error that the library lacks, such as `:unavailable`."
  defexception [:reason, :context, :message]
  @type t :: %__MODULE__{reason: atom(), context: nil, message: String.t()}
end

defmodule Spex.InstanceManager.Instance do
  @moduledoc "An instance, with `{action, state, time}` for each step that the service keeps, the newest first."
  defstruct [:specification, :identifier, :meta, :current_state, :transitions]
  @type t :: %__MODULE__{}
end

defmodule Spex.ImplModel do
  @moduledoc "The model of the newest version of a specification. `transitions` is a `MapSet` of `{from, action, to}`."
  defstruct [:specification, :transitions, :learning_mode?]
  @type t :: %__MODULE__{}
end
