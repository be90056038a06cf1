import Config

config :spex, instance_manager: SpexService.InstanceManager
