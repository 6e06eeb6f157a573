import java.io.*;
import java.util.*;
import org.apache.pulsar.broker.*;
import org.apache.pulsar.broker.loadbalance.extensions.ExtensibleLoadManagerImpl;
import org.apache.pulsar.broker.loadbalance.extensions.channel.ServiceUnitState;
import org.apache.pulsar.broker.loadbalance.extensions.models.Unload;
import org.apache.pulsar.common.configuration.PulsarConfigurationLoader;
import org.apache.pulsar.common.naming.NamespaceName;

/**
 * A Pulsar broker that speaks the line protocol of `run`. Its ownership channel is called directly, which saves the
 * REST calls. Arguments: CONF BUNDLES.
 */
public class PulsarNode {
    public static void main(String[] arguments) throws Exception {
        ServiceConfiguration config = PulsarConfigurationLoader.create(arguments[0], ServiceConfiguration.class);
        var pulsar = new PulsarService(config);
        pulsar.start();
        var namespaces = pulsar.getAdminClient().namespaces();
        if (!namespaces.getNamespaces("public").contains("public/bench")) {
            namespaces.createNamespace("public/bench", Integer.parseInt(arguments[1]));
        }
        var bundles = new ArrayList<String>();
        var indexes = new HashMap<String, Integer>();
        var factory = pulsar.getNamespaceService().getNamespaceBundleFactory();
        for (var bundle : factory.getBundles(NamespaceName.get("public/bench")).getBundles()) {
            indexes.put(bundle.toString(), bundles.size());
            bundles.add(bundle.toString());
        }
        var channel = ExtensibleLoadManagerImpl.get(pulsar).getServiceUnitStateChannel();
        channel.listen((bundle, data, error) -> {
            if (data != null && data.state() == ServiceUnitState.Owned
                    && pulsar.getBrokerId().equals(data.dstBroker()) && indexes.containsKey(bundle)) {
                Arrivals.add(indexes.get(bundle));
            }
        });
        System.out.println("ready " + pulsar.getBrokerId());
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            for (String step : line.split(" ")) {
                String[] part = step.split(",");
                String bundle = bundles.get(Integer.parseInt(part[0]));
                (part[1].isEmpty() ? channel.publishAssignEventAsync(bundle, part[2])
                        : channel.publishUnloadEventAsync(new Unload(part[1], bundle, Optional.of(part[2]))))
                        .whenComplete((result, error) -> {
                            if (error != null) System.err.println(step + " " + error);
                        });
            }
        }
        Runtime.getRuntime().halt(0);
    }
}
