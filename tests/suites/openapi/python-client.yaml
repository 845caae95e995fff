# The generator names a variable after its module, and mypy objects if a member has that name too. Clients run without this file.
class_overrides:
  Buckets: {module_name: buckets_model}
  Fields: {module_name: fields_model}
  Keys: {module_name: keys_model}
  Member: {module_name: member_model}
  Members: {module_name: members_model}
  Objects: {module_name: objects_model}
  Props: {module_name: props_model}
  Results: {module_name: results_model}
  Types: {module_name: types_model}
