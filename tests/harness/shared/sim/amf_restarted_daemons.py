"""What tests/sim/test_amf_restarted_daemons.py shares with other tests."""



def service(name, nodes, step=""):
    return f"service {name} {{\n nodes = {nodes}\n {step}\n run = /bin/{name}\n}}\n"
