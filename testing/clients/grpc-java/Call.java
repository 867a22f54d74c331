import com.google.protobuf.StringValue;
import io.grpc.CallOptions;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import java.util.concurrent.TimeUnit;

/** Calls a target all the time, and prints the backend's name or the status whenever that changes. */
public class Call {
  private static final StringValue EMPTY = StringValue.getDefaultInstance();

  private static final MethodDescriptor<StringValue, StringValue> NAME =
      MethodDescriptor.newBuilder(ProtoUtils.marshaller(EMPTY), ProtoUtils.marshaller(EMPTY))
          .setType(MethodDescriptor.MethodType.UNARY)
          .setFullMethodName("test.Backend/Name")
          .build();

  public static void main(String[] arguments) throws InterruptedException {
    ManagedChannel channel = Grpc.newChannelBuilder(arguments[0], InsecureChannelCredentials.create()).build();

    String last = "";
    while (true) {
      String result = call(channel);
      if (!result.equals(last)) {
        System.out.println("result: " + result);
        last = result;
      }
      Thread.sleep(50);
    }
  }

  private static String call(ManagedChannel channel) {
    // Longer than any wait of the test, so that only a timeout from xDS can end a call in time.
    CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(1, TimeUnit.HOURS);
    try {
      return ClientCalls.blockingUnaryCall(channel, NAME, options, EMPTY).getValue();
    } catch (StatusRuntimeException error) {
      return error.getStatus().getCode().name();
    }
  }
}
