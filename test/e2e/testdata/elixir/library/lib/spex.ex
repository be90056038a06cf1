defmodule Spex do
  @moduledoc "Meets its manager as lts_spex does: while it compiles, without depending on the manager's package."
  use Application

  @manager Application.compile_env!(:spex, :instance_manager)
  Code.ensure_compiled!(@manager)
  true = function_exported?(@manager, :transition_async, 3)

  @impl true
  def start(_type, _args), do: Supervisor.start_link([@manager], strategy: :one_for_one)
end

# A release refuses a module that the package defines too.
defmodule Spex.ImplModel, do: defstruct([:specification, :transitions, :learning_mode?])
defmodule Spex.Errors.ImplModelError, do: defexception([:reason, :message])
